/**
 * Runs file operations in a bind or a shared volume, and in a plain folder. The first step is
 * `use PLACE ACTOR…`, where each actor but `host` is a container. Most others are `ACTOR OPERATION`.
 */
import { spawn } from "node:child_process";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { Dice } from "../support/dice.ts";
import { isAcceptedRefusal, isLeftOut } from "./accepted.ts";
import { Descriptors } from "./descriptors.ts";
import { PATHS, drawOperation } from "./file-steps.ts";
import { assertEqual, awaitEqual } from "./finding.ts";
import { Probe } from "./probe.ts";
import type { Product } from "./product.ts";
import { type Sequence, drawApiRestart, readApiRestart } from "./sequence.ts";

/** Seeds take these in turn, so that a short run has all of them. */
const SETUPS = ["volume ann bob", "bind ann host", "bind ann bob host"];
/** Opening a file or listing a folder refreshes caches, so the other views must be right first. */
const VIEWS = ["descriptors", `paths . ${PATHS.join(" ")}`, "tree"];
/** These must be right even while the actor's view is out of date. */
const IMMEDIATE = /^(append|flock|lock|close|fsync) /;
const LOCKED = "error: Resource temporarily unavailable";

interface Actor {
  readonly name: string;
  readonly product: Probe;
  readonly reference: Probe;
  /** No other actor has acted since this actor's views were compared. */
  isCurrent: boolean;
}

export class FileSequence implements Sequence {
  readonly #product: Product;
  readonly #program: string;
  readonly #plainDir: string;
  readonly #descriptors: Descriptors;
  readonly #actors = new Map<string, Actor>();
  #place = "";
  #drawn = "";

  /** @param program the compiled probe */
  constructor(product: Product, program: string) {
    this.#product = product;
    this.#program = program;
    this.#plainDir = join(product.workDir, "plain");
    this.#descriptors = new Descriptors(this.#plainDir);
  }

  draw(dice: Dice, seed: number): string {
    if (this.#place === "") return `use ${SETUPS[seed % SETUPS.length]!}`;
    if (dice.below(this.#place === "bind" ? 60 : 300) === 0) return drawApiRestart(dice);
    if (this.#drawn === "" || dice.below(3) === 0)
      this.#drawn = dice.pick([...this.#actors.keys()])!;
    const name = this.#drawn;
    if (name !== "host" && dice.below(200) === 0) return `restart ${name}`;
    return `${name} ${drawOperation(dice, this.#plainDir, this.#descriptors.listOpen(name))}`;
  }

  async run(step: string): Promise<string> {
    const [first = "", ...words] = step.split(" ");
    const signal = readApiRestart(step);
    if (first === "restart") this.#descriptors.trackRestart(words[0] ?? "");
    if (signal !== undefined) await this.#product.restartApi(signal);
    else if (step === "kill docker-api") await this.#product.stopApi("SIGKILL");
    else if (first === "use") await this.#prepare(words);
    else if (first === "restart") await this.#restart(this.#getActor(words.join(" ")));
    else return this.#operate(this.#getActor(first), words.join(" "));
    return "done";
  }

  async finish(): Promise<void> {
    for (const actor of this.#actors.values()) await this.#compareViews(actor);
  }

  async clear(): Promise<void> {
    for (const { product, reference } of this.#actors.values())
      await Promise.all([product.close(), reference.close()]);
    this.#descriptors.close();
    await this.#product.clear();
  }

  #getActor(name: string): Actor {
    const actor = this.#actors.get(name);
    if (actor === undefined) throw new Error(`the step "use" has not named the actor "${name}"`);
    return actor;
  }

  async #prepare([place = "", ...names]: string[]): Promise<void> {
    this.#place = place;
    for (const name of ["plain", "bind"]) mkdirSync(join(this.#product.workDir, name));
    const source = place === "bind" ? "./bind" : "shared";
    for (const name of names) {
      if (name !== "host")
        await this.#product.run(`docker run -d --name ${name} -v ${source}:/shared box`);
      await this.#addActor(name);
    }
    // A new volume's folder has the time of its file system.
    const { product, reference } = this.#getActor(names[0]!);
    for (const operation of ["chmod . 777", "touch . 1000 0"])
      await Promise.all([product.run(operation), reference.run(operation)]);
  }

  async #addActor(name: string): Promise<void> {
    const child =
      name === "host"
        ? spawn(this.#program, [join(this.#product.workDir, "bind")])
        : (await this.#product.startCli("exec", "-i", name, "probe", "/shared")).child;
    const [product, reference] = [
      new Probe(child),
      new Probe(spawn(this.#program, [this.#plainDir])),
    ];
    this.#actors.set(name, { name, product, reference, isCurrent: false });
    await product.run("show descriptors");
  }

  /** The container ends with its files open and locked. */
  async #restart({ name, product, reference }: Actor): Promise<void> {
    await this.#product.run(`docker kill ${name} && docker start ${name}`);
    await Promise.all([product.close(), reference.close()]);
    await this.#addActor(name);
  }

  #describe = ({ name }: Actor, operation: string): string =>
    [this.#place, name, operation, ...this.#descriptors.listCircumstances(name, operation)].join(
      " ",
    );

  #isRefusal = (actor: Actor, operation: string, result: string): boolean =>
    result.includes("error: ") && isAcceptedRefusal(this.#describe(actor, operation), result);

  async #operate(actor: Actor, operation: string): Promise<string> {
    if (isLeftOut(this.#describe(actor, operation))) return "left out";
    if (!actor.isCurrent && !IMMEDIATE.test(operation)) await this.#compareViews(actor);
    for (const other of this.#actors.values()) other.isCurrent &&= other === actor;
    const product = await actor.product.run(operation);
    if (this.#isRefusal(actor, operation, product)) {
      if (/^(store|close|flock) /.test(operation))
        await this.#abandon(actor, operation.split(" ")[1]!);
      return `refused: ${product}`;
    }
    const reference = await actor.reference.run(operation);
    const repeat = async () => ({ product: await actor.product.run(operation), reference });
    // The kernel reports a closed file to FUSE in the background, so its locks last a moment longer.
    if (product === LOCKED && reference !== LOCKED) await awaitEqual("the result", repeat);
    else assertEqual("the result", { product, reference });
    if (!reference.startsWith("error")) this.#descriptors.track(actor.name, operation);
    return reference;
  }

  /**
   * A program has no further use for a descriptor whose mapping or `close` has failed. As in Linux, a
   * failed `flock` may have released the descriptor's earlier lock.
   */
  async #abandon(actor: Actor, slot: string): Promise<void> {
    for (const probe of [actor.product, actor.reference]) await probe.run(`close ${slot}`);
    this.#descriptors.track(actor.name, `close ${slot}`);
    actor.isCurrent = false;
  }

  async #compareViews(actor: Actor): Promise<void> {
    for (const view of VIEWS) {
      const reference = await actor.reference.run(`show ${view}`);
      const expected = reference.split("\t");
      const observe = async () => {
        const lines = (await actor.product.run(`show ${view}`)).split("\t");
        const accepted = lines.map((line, at) =>
          this.#isRefusal(actor, line, line) ? expected[at] : line,
        );
        return { product: accepted.join("\t"), reference };
      };
      await awaitEqual(`${actor.name}'s view of the ${view.split(" ")[0]!}`, observe);
    }
    actor.isCurrent = true;
  }
}
