// Compiles the C code that has changed, and records its digests: node scripts/native.mjs
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { SHIPPED, MANIFEST, compile, computeDigests, describeToolchain } from "./lib/native.mjs";

const earlier = existsSync(MANIFEST) ? JSON.parse(readFileSync(MANIFEST, "utf8")) : {};
const manifest = { toolchain: describeToolchain(), digests: {} };

const isCurrent = (name, binary) =>
  existsSync(binary.path) &&
  isDeepStrictEqual(earlier.toolchain, manifest.toolchain) &&
  isDeepStrictEqual(earlier.digests[name], computeDigests(binary));

for (const [name, binary] of Object.entries(SHIPPED)) {
  if (!isCurrent(name, binary)) compile(binary, binary.path);
  manifest.digests[name] = computeDigests(binary);
}
writeFileSync(MANIFEST, `${JSON.stringify(manifest, undefined, 2)}\n`);
