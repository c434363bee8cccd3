/** Random layers that change each other's files, and what the image must contain afterwards. */
import type { Dice } from "./dice.ts";
import { TarBuilder } from "./tar-builder.ts";

/** Each file's content repeats a mark of its own, so that any part of it can be recognised. */
export const CONTENT_MARK = /<mark \d{9}>/g;

const FOLDERS = ["d0", "d1", "d0/d2", "d0/d2/d3", "d1/d4", "etc/ssl/certs"] as const;
const SIZES = [0, 16, 900, 4096, 5000, 40_000, 65_536, 70_000, 200_000] as const;

export class RandomLayers {
  readonly #dice: Dice;
  /** The regular files by path, with their marks. A file without content has none. */
  readonly #files = new Map<string, string>();
  #count = 0;

  constructor(dice: Dice) {
    this.#dice = dice;
  }

  /** The marks of the files that no layer so far has deleted or replaced. */
  get liveMarks(): Set<string> {
    return new Set([...this.#files.values()].filter((mark) => mark !== ""));
  }

  next(): Buffer {
    const dice = this.#dice;
    const tar = new TarBuilder();
    // A whiteout hides only lower layers, so the model is right if whiteouts come first.
    for (let left = dice.below(4); left > 0; left--) this.#addWhiteout(tar);
    for (let left = dice.pick([0, 3, 12, 30]); left > 0; left--) this.#addEntry(tar);
    return tar.build();
  }

  #addWhiteout(tar: TarBuilder): void {
    const dice = this.#dice;
    const folder = dice.pick(FOLDERS);
    const kind = dice.below(6);
    const path = kind < 2 ? folder : (dice.pick([...this.#files.keys()]) ?? "nothing");
    tar.file(kind === 0 ? `${path}/.wh..wh..opq` : path.replace(/[^/]+$/, ".wh.$&"));
    for (const file of this.#files.keys()) {
      if (file === path || file.startsWith(`${path}/`)) this.#files.delete(file);
    }
  }

  #addEntry(tar: TarBuilder): void {
    const dice = this.#dice;
    const name = `${dice.pick(FOLDERS)}/f${dice.below(8)}`;
    const fields = { uid: dice.pick([0, 70_000]), mtime: dice.pick([0, -5, 1e9, 2 ** 33]) };
    const [target, targetMark] = dice.pick([...this.#files]) ?? [];
    const mark = `<mark ${String(this.#count++).padStart(9, "0")}>`;
    const kind = dice.below(16);
    if (kind === 0) return void this.#addXattrs(tar).directory(dice.pick(FOLDERS), fields);
    if (kind === 1) return void tar.directory("./", { ...fields, mode: 0o711 });
    if (kind === 2) return void tar.file(`.wh..wh.aufs/${this.#count}`, "left out");
    if (kind === 3) return this.#addPackage(tar);
    this.#files.delete(name);
    if (kind === 4) tar.symlink(name, "t\xe4rget".repeat(dice.pick([1, 15])), fields);
    else if (kind === 5) tar.header({ name, type: dice.pick(["3", "4", "6"]), major: 1, minor: 3 });
    else if (kind < 9 && target !== undefined && target !== name) {
      tar.hardlink(name, target);
      this.#files.set(name, targetMark ?? "");
    } else if (kind === 9) {
      tar.pax({ "GNU.sparse.map": "8192,4096,1048576,32", "GNU.sparse.size": "2000000" });
      tar.file(name, Buffer.alloc(4128, mark), fields);
      this.#files.set(name, mark);
    } else {
      const size = dice.pick(SIZES);
      const isZeros = dice.below(8) === 0;
      this.#addXattrs(tar).file(name, Buffer.alloc(size, isZeros ? 0 : mark), fields);
      this.#files.set(name, size === 0 || isZeros ? "" : mark);
    }
  }

  /** Some fit into the inode, some need a block, and some are left out with a note. */
  #addXattrs(tar: TarBuilder): TarBuilder {
    const dice = this.#dice;
    if (dice.below(3) > 0) return tar;
    const name = dice.pick(["user.note", "trusted.\xff", "com.apple.quarantine"]);
    return tar.pax({
      [`SCHILY.xattr.${name}`]: dice.bytes(dice.pick([1, 300])).toString("latin1"),
    });
  }

  #addPackage(tar: TarBuilder): void {
    const name = `p${this.#dice.below(4)}`;
    const version = `1.0.${this.#count}`;
    const folder = this.#dice.pick(FOLDERS);
    tar.file(`${folder}/node_modules/${name}/package.json`, JSON.stringify({ name, version }));
    tar.file(`${folder}/${name}.dist-info/METADATA`, `Name: ${name}\nVersion: ${version}\n`);
  }
}
