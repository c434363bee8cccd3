/** Runs lines of the shell against both engines. A line after `observe` changes nothing. */
import type { Dice } from "../support/dice.ts";
import { isAcceptedRefusal, isLeftOut } from "./accepted.ts";
import { withCircumstances } from "./circumstances.ts";
import { LIST_FILES, PREPARE, drawContainerStep, toCopyOut } from "./container-steps.ts";
import { compareDescriptions } from "./descriptions.ts";
import { type EngineState, describeState, readState } from "./engine-state.ts";
import type { Engine } from "./engine.ts";
import { type Results, assertEqual, awaitEqual } from "./finding.ts";
import type { Product } from "./product.ts";
import { type Sequence, readApiRestart } from "./sequence.ts";

export class ContainerSequence implements Sequence {
  readonly #product: Product;
  readonly #reference: Engine;
  readonly #readyRuns = new Set<string>();
  #state: EngineState = { containers: [], volumes: [], networks: [] };
  #count = 0;

  constructor(product: Product, reference: Engine) {
    this.#product = product;
    this.#reference = reference;
  }

  draw = (dice: Dice): string =>
    this.#count++ === 0 ? PREPARE : drawContainerStep(dice, this.#state, `w${this.#count}`);

  async run(step: string): Promise<string> {
    if (isLeftOut(withCircumstances(step, this.#state))) return "left out";
    if (step.startsWith("observe ")) return this.#observe(step.replace("observe ", ""));
    const signal = readApiRestart(step);
    if (signal !== undefined) await this.#product.restartApi(signal);
    const results = await this.#runBoth(signal === undefined ? step : "true");
    assertEqual("the result", results);
    await this.#compareStates();
    return results.reference;
  }

  async finish(): Promise<void> {
    for (const { name, status } of this.#state.containers)
      if (status === "paused") await this.run(`docker unpause ${name}`);
    for (const { name, status } of this.#state.containers) {
      await awaitEqual(`the description of ${name}`, () =>
        compareDescriptions(this.#product, this.#reference, name),
      );
      await this.#observe(
        status === "running" ? `docker exec -u 0 ${name} ${LIST_FILES}` : toCopyOut(name, "/own"),
      );
    }
    const named = this.#state.volumes.filter((name) => name !== "anonymous");
    const mounts = named.map((name) => `-v ${name}:/all/${name}:ro`).join(" ");
    if (mounts !== "") await this.#observe(`docker run --rm ${mounts} box probe --list /all`);
  }

  async clear(): Promise<void> {
    await Promise.all([this.#product.clear(), this.#reference.clear()]);
  }

  async #runBoth(line: string): Promise<Results> {
    const product = await this.#product.attempt(line);
    if (product.failed && isAcceptedRefusal(withCircumstances(line, this.#state), product.stderr))
      return { product: "refused", reference: "refused" };
    const reference = await this.#reference.attempt(line);
    const describe = ({ exitCode, stdout }: typeof product) =>
      `exit ${exitCode}\n${stdout.replaceAll(/\b[0-9a-f]{64}\b/g, "ID")}`;
    return {
      product: describe(product),
      reference: describe(reference),
      detail: `product's stderr: ${product.stderr}\nreference's stderr: ${reference.stderr}`,
    };
  }

  async #observe(line: string): Promise<string> {
    let last: Results | undefined;
    await awaitEqual(`the result of "${line}"`, async () => (last = await this.#runBoth(line)));
    return last!.reference;
  }

  async #compareStates(): Promise<void> {
    const describe = async (engine: Engine) => {
      const state = await readState(engine);
      if (engine === this.#reference) this.#state = state;
      // A signal must not overtake the main command's handlers.
      for (const { name, status, run } of state.containers) {
        if (status !== "running" || this.#readyRuns.has(run)) continue;
        await engine.run(`docker exec -w / ${name} await ready`);
        this.#readyRuns.add(run);
      }
      return `${describeState(state)}${await engine.run("probe --list host")}`;
    };
    await awaitEqual("the state", async () => ({
      product: await describe(this.#product),
      reference: await describe(this.#reference),
    }));
  }
}
