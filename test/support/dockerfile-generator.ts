/** A build context with files of every kind, and Dockerfiles that copy them at random. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdirSync } from "node:fs";

/** `one` and `two` have equal names of different types. Every time is before 2020. */
const CONTEXT = `
mkdir -p one/sub/deep one/swap one/empty two/sub two/flip docs/private packed/sub/new packed/flip
for name in top.txt note.md prod.env sample.env 'with blank.txt' é.txt one/a.txt one/b.md one/flip \\
  one/sub/c.txt one/sub/deep/d.json one/swap/inner two/a.txt two/swap two/flip/inner two/sub/e.json \\
  docs/guide.md docs/private/key docs/private/public.txt packed/sub/new/f.txt packed/a.txt \\
  packed/flip/g.txt packed/swap; do echo "$name" > "$name"; done
chmod 755 one/a.txt; chmod 600 two/a.txt; chmod 4750 one/sub/c.txt; chmod 700 one/sub/deep
chmod 1777 two/sub
ln one/a.txt one/hard; ln packed/a.txt packed/hard
ln -s a.txt one/link; ln -s ../a.txt one/sub/up; ln -s /nowhere two/dangling
ln -s one/sub relative; ln -s /two absolute; ln -s top.txt linked.txt; ln -s ../a.txt packed/sub/up
printf '*.env\\n!sample.env\\ndocs/private\\n!docs/private/public.txt\\n' > .dockerignore
n=0
find . -depth | sort -r | while read -r path; do
  n=$((n + 1)); touch -h -d "@$((1500000000 + n * 1000))" "$path"
done
tar -C packed --owner=7 --group=8 --numeric-owner --sort=name -cf packed.tar a.txt flip hard sub swap
gzip -nk packed.tar
touch -d @1400000000 packed.tar packed.tar.gz
`;

export function writeContext(dir: string): void {
  mkdirSync(dir, { recursive: true });
  execFileSync("sh", ["-ec", CONTEXT], { cwd: dir });
}

const FILES = ["top.txt", "one/a.txt", "one/sub/c.txt", "linked.txt", "relative/c.txt", "é.txt"];
const FOLDERS = ["one", "two", "one/", "./two/.", "one/sub", "docs", "relative/", "absolute/"];
const PATTERNS = ["*.txt", "*.env", "one/*.md", "*/sub/*.json", "t[ow]?", "top.txt none*"];
const TARGETS = ["/out/x", "/out/y", "/out/x/made/below", "/out/$PLACE", "near", "/via"];
const OWNERS = ["app", "app:app", "7:8", "1000", "0:app"];
const MODES = ["755", "0640", "700"];

/** Choices that depend only on the seed. */
class Choices {
  readonly #seed: string;
  #count = 0;

  constructor(seed: string) {
    this.#seed = seed;
  }

  one<T>(items: readonly T[]): T {
    const hash = createHash("sha256").update(`${this.#seed} ${this.#count++}`).digest();
    return items[hash.readUInt32BE() % items.length] as T;
  }

  /** Returns the flag with one of its values in a third of the calls. */
  flag(name: string, values: readonly string[]): string {
    return this.one([true, false, false]) ? ` --${name}=${this.one(values)}` : "";
  }
}

export interface GeneratorOptions {
  readonly base: string;
  readonly instructions: number;
  /** Also uses `--parents` and `--exclude`, which buildah has since 1.40. */
  readonly hasNewFlags: boolean;
}

/** The first stage holds the context, so that each source is tried in both. */
export function generateDockerfile(seed: string, options: GeneratorOptions): string {
  const choose = new Choices(seed);
  const copy = (): string => {
    const from = choose.one(["", " --from=files"]);
    return `COPY${from}${choose.flag("chown", OWNERS)}${choose.flag("chmod", MODES)}`;
  };
  const folder = (): string => `${choose.one(TARGETS)}/`;
  const kinds: ((n: number) => string)[] = [
    (n) => `${copy()} ${choose.one(FILES)} ${choose.one([folder(), `/out/file-${n}`])}`,
    () => `${copy()} ${choose.one(FOLDERS)} ${choose.one(TARGETS)}`,
    () => `${copy()} ${choose.one(FOLDERS)} ${choose.one(FOLDERS)} ${folder()}`,
    () => `${copy()} ${choose.one(PATTERNS)} ${folder()}`,
    () => `ADD ${choose.one(["packed.tar", "packed.tar.gz", "packed.tar top.txt"])} ${folder()}`,
    (n) => `ENV V${n}="${choose.one(["$PATH:/x", "${NONE:-a b}", "${PLACE:+set}", "\\$PLACE"])}"`,
    (n) => `WORKDIR ${choose.one([`/out/work-${n}`, `below-${n}`, "/out/$PLACE"])}`,
    (n) => `RUN echo "$PLACE $PWD $(id -u)" > /out/run-${n}`,
  ];
  if (options.hasNewFlags) {
    kinds.push(
      () => `${copy()} --parents ${choose.one(["one/sub/c.txt", "one/**/*.json"])} ${folder()}`,
      () =>
        `${copy()} --exclude=${choose.one(["**/*.txt", "sub"])} ${choose.one(["one", "two"])} ${folder()}`,
    );
  }
  return [
    `FROM ${options.base} AS files`,
    "COPY --chown=3:4 . /",
    `FROM ${options.base}`,
    `${choose.one(["ARG", "ENV"])} PLACE=${choose.one(["x", "z"])}`,
    "RUN mkdir -p /out/y && ln -s out/y /via",
    "WORKDIR /out",
    ...Array.from({ length: options.instructions }, (_, n) => choose.one(kinds)(n)),
    "",
  ].join("\n");
}
