// Advances CI to the next slice of the slow tests. Run it once after each change that has landed.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { COUNTER, SLICES, readCounter, root } from "./suites/manifest.mjs";

const count = SLICES.length;
const next = (readCounter() % count) + 1;
writeFileSync(join(root, COUNTER), `${next}\n`);
console.log(`CI runs slice ${next} of ${count} once ${COUNTER} is committed`);
