/** Tracks the actors' open files, for drawing steps and for the circumstances of a refusal. */
import { closeSync, fstatSync, openSync } from "node:fs";
import { join } from "node:path";

export interface Descriptor {
  readonly actor: string;
  readonly slot: string;
  /** Letters: read, write, append, create, truncate, x for exclusive, and d for a folder. */
  readonly flags: string;
  /** The test's own descriptor of the plain folder's file, which keeps the inode from being reused. */
  readonly fd: number;
  isOpen: boolean;
  isMapped: boolean;
  wasMapped: boolean;
  hasSeenRestart: boolean;
}

export class Descriptors {
  readonly #dir: string;
  /** Closed descriptors stay, because their effects on other containers end only later. */
  readonly #all: Descriptor[] = [];

  /** @param dir the plain folder */
  constructor(dir: string) {
    this.#dir = dir;
  }

  listOpen = (actor: string): Descriptor[] =>
    this.#all.filter((one) => one.isOpen && one.actor === actor);

  /** Notes an operation that has succeeded. */
  track(actor: string, operation: string): void {
    const [verb, slot = "", path = "", flags = ""] = operation.split(" ");
    if (verb === "open") {
      const fd = openSync(join(this.#dir, path), "r");
      this.#all.push({
        actor,
        slot,
        flags,
        fd,
        isOpen: true,
        isMapped: false,
        wasMapped: false,
        hasSeenRestart: false,
      });
    }
    const own = this.#find(actor, operation);
    if (own === undefined) return;
    if (verb === "close") own.isOpen = false;
    if (verb === "map" || verb === "unmap") own.isMapped = verb === "map";
    own.wasMapped ||= own.isMapped;
  }

  /** @param name of an actor, or of docker-api */
  trackRestart(name: string): void {
    for (const one of this.#all) {
      one.hasSeenRestart = true;
      if (one.actor === name) one.isOpen = false;
    }
  }

  listCircumstances(actor: string, operation: string): string[] {
    const own = this.#find(actor, operation);
    const file = own && fstatSync(own.fd);
    const related = this.#all.filter(
      ({ fd }) => file === undefined || fstatSync(fd).ino === file.ino,
    );
    const others = related.filter((one) => one.actor !== actor);
    const facts = {
      "mapped here": related.some((one) => one.actor === actor && one.wasMapped),
      "opened elsewhere": others.some(({ flags }) => flags.includes("w")),
      "mapped elsewhere": others.some(({ wasMapped }) => wasMapped),
      "deleted folder": file?.isDirectory() === true && file.nlink === 0,
      "deleted, restarted": own?.hasSeenRestart === true && file?.nlink === 0,
    };
    return Object.entries(facts).flatMap(([name, holds]) => (holds ? `[${name}]` : []));
  }

  close(): void {
    for (const { fd } of this.#all.splice(0)) closeSync(fd);
  }

  #find = (actor: string, operation: string) =>
    this.listOpen(actor).find(({ slot }) => slot === operation.split(" ")[1]);
}
