/** Dockerfiles at and beyond their limits. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { prepareBuild } from "../../../../src/client/dockerfile/prepare.ts";
import { translateDockerfile } from "../../../../src/client/dockerfile/translate.ts";
import { buildTemplateSchema } from "../../../../src/domain/index.ts";

let dir: string;
beforeEach(() => void (dir = mkdtempSync(join(tmpdir(), "tc-limits-"))));
afterEach(() => rmSync(dir, { recursive: true }));

async function prepare(text: string) {
  const file = "Dockerfile";
  const plan = translateDockerfile(text, { file, architecture: "amd64", buildArgs: new Map() });
  const { stages } = await prepareBuild(plan, { dir, dockerfile: undefined, file });
  return { stages, image_changes: plan.image_changes };
}

const repeat = (count: number, part: (index: number) => string): string =>
  Array.from({ length: count }, (_, index) => part(index)).join("");
const chain = (count: number) => repeat(count, (n) => `FROM s${n} AS s${n + 1}\n`);
const runs = (count: number) => `FROM a\n${"RUN true\n".repeat(count)}`;
const label = (length: number) => `FROM a\nLABEL devcontainer.metadata=${"x".repeat(length)}`;
/** Sets A to 65,536 characters, in the lines up to 18. */
const LARGE = `FROM a\nENV A=x\n${"ENV A=$A$A\n".repeat(16)}`;

test.each([
  ["64 chained stages", chain(64)],
  ["10,000 stages that are not needed", "FROM a\n".repeat(10_000)],
  ["1,000 steps", runs(1_000)],
  ["a label of 65,536 characters", label(65_536)],
  ["a large variable", LARGE],
  ["all ports", "FROM a\nEXPOSE 1-65535 1-65535/udp"],
])("a Dockerfile with %s makes a request that the daemon takes", async (_what, text) => {
  expect(buildTemplateSchema.safeParse(await prepare(text)).error).toBeUndefined();
});

test.each([
  ["its size", `FROM a\n#${"x".repeat(1024 ** 2)}`, /^Dockerfile is larger than .* 1 MiB$/],
  ["65 stages", chain(65), /^Dockerfile:1: the build needs more than the limit of 64 stages/],
  ["10,000 chained stages", chain(10_000), /^Dockerfile:9936: .* 64 stages/],
  [
    "64 images",
    `FROM a\n${repeat(64, (n) => `COPY --from=i${n} a b\n`)}`,
    /^Dockerfile:65: .* 64 stages/,
  ],
  ["1,001 steps", runs(1_001), /^Dockerfile:1002: the stage has more than the limit of 1000 steps/],
  [
    "a step for inherited arguments",
    `FROM b AS a\nARG A=1\n${runs(1_000)}`,
    /^Dockerfile:1003: .* 1000 steps/,
  ],
  [
    "a long label",
    label(65_537),
    /^Dockerfile:2: the label devcontainer.metadata has 65537 .* 65536$/,
  ],
  [
    "a long name",
    `FROM a\nLABEL ${"n".repeat(257)}=1`,
    /^Dockerfile:2: the name of the label n+…n+ .* 256$/,
  ],
  [
    "1,001 labels",
    `FROM a\n${repeat(1_001, (n) => `LABEL l${n}=1\n`)}`,
    /^Dockerfile:1002: the label l1000 .* 1000 labels$/,
  ],
  [
    "large labels",
    LARGE + repeat(20, (n) => `LABEL l${n}=$A\n`),
    /^Dockerfile: the request .* 1 MiB$/,
  ],
  [
    "a variable that doubles",
    LARGE + "ENV A=$A$A\n".repeat(60),
    /^Dockerfile:19: the variable A has 131074 bytes, .* 131071$/,
  ],
  [
    "an argument that doubles",
    `ARG A=x\n${"ARG A=$A$A\n".repeat(60)}FROM a`,
    /^Dockerfile:18: the variable A/,
  ],
  [
    "large variables",
    LARGE + repeat(40, (n) => `ENV B${n}=$A\n`),
    /^Dockerfile:49: the stage's environment .* 2 MiB$/,
  ],
  [
    "10,001 variables",
    `FROM a\nENV ${repeat(10_001, (n) => `V${n}=1 `)}`,
    /^Dockerfile:2: .* 10000 variables$/,
  ],
  [
    "a word that multiplies",
    `${LARGE}WORKDIR \${A//x/$A}`,
    /^Dockerfile:19: .* 2000000 characters/,
  ],
  [
    "many large words",
    LARGE + "LABEL a=$A\n".repeat(1_000),
    /^Dockerfile:\d+: the file .* 20000000 characters/,
  ],
  [
    "a repeated shell",
    `FROM a\nSHELL [${'"a",'.repeat(100_000)}"a"]\n${"CMD a\n".repeat(1_000)}`,
    /the file .* 20000000/,
  ],
  [
    "repeated ranges",
    `FROM a\nEXPOSE ${"1-65535 ".repeat(10_000)}`,
    /^Dockerfile:2: the file .* 20000000/,
  ],
  [
    "nested braces",
    `FROM a\nENV A=${"${A:-".repeat(10_000)}`,
    /^Dockerfile:2: .{200,220} has more than 100 levels/,
  ],
  [
    "other text",
    "prose\n".repeat(100_000),
    /; Dockerfile:101: more problems follow; only 100 are listed$/,
  ],
])("the refusal of %s names the limit", async (_what, text, message) => {
  await expect(prepare(text)).rejects.toThrow(message);
});

test.each([
  ["#".repeat(1024 ** 2 + 1), /\.dockerignore is larger than the limit of 1 MiB$/],
  [
    `# all\n${"a\n".repeat(10_001)}`,
    /\.dockerignore: line 10002 is beyond the limit of 10000 patterns$/,
  ],
  [`a\n${"*".repeat(4_097)}`, /\.dockerignore: the pattern in line 2 .* 4096 characters$/],
])("the refusal of a .dockerignore names the limit (%#)", async (text, message) => {
  writeFileSync(join(dir, ".dockerignore"), text);
  await expect(prepare("FROM a")).rejects.toThrow(message);
});
