// Prints the jobs of .github/workflows/kvm.yml as a JSON list, each as the arguments of `npm run`.
// The cheap tests need no job of their own, because each cheap test is also in a slice.
import { countSlices, readManifest } from "./suites/manifest.mjs";

const length = countSlices(readManifest());
const slices = Array.from({ length }, (_, index) => `test:slow -- ${index + 1}`);
console.log(JSON.stringify(["check", "demo -- --exit", "test", "test:system", ...slices]));
