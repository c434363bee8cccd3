// Compiles the C code after a change, and records its digests: node scripts/native.mjs
import { writeFileSync } from "node:fs";
import { SHIPPED, MANIFEST, compile, computeDigests, describeToolchain } from "./lib/native.mjs";

const manifest = { toolchain: describeToolchain(), digests: {} };
for (const [name, binary] of Object.entries(SHIPPED)) {
  compile(binary, binary.path);
  manifest.digests[name] = computeDigests(binary);
}
writeFileSync(MANIFEST, `${JSON.stringify(manifest, undefined, 2)}\n`);
