// Runs `npm run bench -- quick` with KVM, in the emulated host (see kvm.mjs). That host is so slow
// that the sizes are reduced, and its figures say nothing about real hardware.
import assert from "node:assert/strict";
import { measureHost } from "../bench/quick.mjs";
import { PASSED } from "./host.mjs";

const flags =
  "--kvm-trial-timeout 300s --storage-thresholds 100,100,100 --session-term 120 --log-level warn";
const figures = await measureHost({ runs: 1, burst: 3, transferMib: 4, flags: flags.split(" ") });
assert.equal(figures.accelerator, "KVM");
assert.equal(Object.values(figures).filter((value) => value > 0).length, 12);
console.log(PASSED);
