/** Gives a step of a build its secrets while it runs, the build's HTTP rules, and the node's CAs. */
import {
  type GuestSpec,
  type RuntimeDriver,
  type SecretUse,
  type StoredEgress,
  toGuestEgress,
  toSecretVariable,
  withJavaTrustStore,
  withNodeCertificates,
  KeyedLock,
} from "../../../domain/index.ts";
import { type NodeTrustDeps, listNodeCertificates } from "../deps/node-guest.ts";
import { EgressPolicies } from "../secrets/egress-policies.ts";
import type { BuildOwner } from "./build-disks.ts";
import { type GuestPolicyDeps, restrictGuest, updateGuest } from "../deps/guest-policy.ts";

/** By the id of each build's guest: what the proxy applies to its requests now. */
export type BuildEgress = Map<
  string,
  Pick<GuestSpec, "network"> & { readonly egress: StoredEgress | undefined }
>;

export interface BuildSecretDeps extends NodeTrustDeps, GuestPolicyDeps {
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
  #current: StoredEgress | undefined;
  readonly #updates = new KeyedLock();

  constructor(deps: BuildSecretDeps, guestId: string) {
    this.#deps = deps;
    this.#guestId = guestId;
    this.#earlier = deps.stepRules;
    this.#current = deps.stepRules;
    this.#publish();
  }

  /** Gives the proxy the present rules. @returns the guest with these rules */
  #publish(): GuestSpec {
    const { guest, owner, buildEgress } = this.#deps;
    const restricted = restrictGuest(this.#deps, guest, owner);
    buildEgress.set(this.#guestId, { egress: this.#current, network: restricted.network });
    return { ...restricted, redirectedPorts: this.#current?.ports };
  }

  /** Gives the guest its step's rules and its project's present policy, unless the guest has ended. */
  update(): Promise<void> {
    const { driver, buildEgress } = this.#deps;
    return this.#updates.run("", async () => {
      if (buildEgress.has(this.#guestId)) await updateGuest(driver, this.#guestId, this.#publish());
    });
  }

  /** @param run gets the environment with the placeholders */
  async during(
    secrets: readonly SecretUse[],
    env: readonly string[],
    run: (env: readonly string[]) => Promise<void>,
  ): Promise<void> {
    const { owner, egress, stepRules } = this.#deps;
    if (secrets.length === 0 && stepRules === undefined) return run(await this.#trust({ env }));
    const id = this.#guestId;
    this.#earlier = await egress.plan(this.#earlier, { secrets: [...secrets] }, owner);
    const variables = secrets.map(toSecretVariable);
    const own = {
      ...this.#earlier,
      secrets: this.#earlier.secrets.filter((secret) =>
        variables.includes(toSecretVariable(secret)),
      ),
    };
    const apply = async (stored: StoredEgress | undefined) => {
      this.#current = stored;
      await this.update();
      await egress.refresh(id);
    };
    await apply(own);
    // After a failure, the guest ends.
    await run(await this.#trust(toGuestEgress(own, env)));
    await apply(stepRules);
  }

  /** Installs the certificates that a step needs. @returns the step's environment */
  async #trust(step: Pick<GuestSpec, "env" | "trust">): Promise<readonly string[]> {
    const { env, trust } = withNodeCertificates(step, listNodeCertificates(this.#deps));
    if (trust === undefined) return env;
    await (await this.#deps.driver.guest(this.#guestId)).installTrust(trust, { onDisk: false });
    return withJavaTrustStore(env);
  }
}
