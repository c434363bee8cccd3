/** Gives a step of a build its secrets, only while it runs, and the build's HTTP rules. */
import {
  type GuestSpec,
  type RuntimeDriver,
  type SecretUse,
  type StoredEgress,
  toGuestEgress,
  toSecretVariable,
  withJavaTrustStore,
} from "../../../domain/index.ts";
import { EgressPolicies } from "../secrets/egress-policies.ts";
import type { BuildOwner } from "./build-disks.ts";

/** By the id of each build's guest: what the proxy applies to its requests now. */
export type BuildEgress = Map<
  string,
  Pick<GuestSpec, "network"> & { readonly egress: StoredEgress | undefined }
>;

export interface BuildSecretDeps {
  readonly driver: RuntimeDriver;
  readonly guest: GuestSpec;
  readonly owner: BuildOwner;
  readonly egress: Pick<EgressPolicies, "plan" | "refresh">;
  readonly buildEgress: BuildEgress;
  /** The HTTP rules of all steps. */
  readonly stepRules: StoredEgress | undefined;
}

export class BuildSecrets {
  readonly #deps: BuildSecretDeps;
  readonly #guestId: string;
  /** A step may write a placeholder into a file for the next step. */
  #earlier: StoredEgress | undefined;

  constructor(deps: BuildSecretDeps, guestId: string) {
    this.#deps = deps;
    this.#guestId = guestId;
    this.#earlier = deps.stepRules;
    deps.buildEgress.set(guestId, { egress: deps.stepRules, network: deps.guest.network });
  }

  /** @param run gets the environment with the placeholders */
  async during(
    secrets: readonly SecretUse[],
    env: readonly string[],
    run: (env: readonly string[]) => Promise<void>,
  ): Promise<void> {
    const { driver, guest, owner, egress, buildEgress, stepRules } = this.#deps;
    if (secrets.length === 0 && stepRules === undefined) return run(env);
    const id = this.#guestId;
    this.#earlier = await egress.plan(this.#earlier, { secrets: [...secrets] }, owner);
    const variables = secrets.map(toSecretVariable);
    const own = {
      ...this.#earlier,
      secrets: this.#earlier.secrets.filter((one) => variables.includes(toSecretVariable(one))),
    };
    const prepared = toGuestEgress(own, env);
    const apply = async (stored: StoredEgress | undefined) => {
      buildEgress.set(id, { egress: stored, network: guest.network });
      await driver.setNetwork(id, { ...guest, redirectedPorts: stored?.ports });
      await egress.refresh(id);
    };
    await apply(own);
    if (prepared.trust)
      await (await driver.guest(id)).installTrust(prepared.trust, { onDisk: false });
    // After a failure, the guest ends.
    await run(prepared.trust ? withJavaTrustStore(prepared.env) : prepared.env);
    await apply(stepRules);
  }
}
