/**
 * Builds an image as the daemon does, with the start of the build's threads. Run by
 * scripts/bench/image-speed.mjs; prints one line of JSON with milliseconds.
 */
import { dirname } from "node:path";
import { createRootfsBuilder } from "../../src/images/rootfs-builder.ts";
import { hostPlatform } from "../../src/images/source/platform.ts";
import { createImageSource } from "../../src/images/source/source.ts";
import { realClock as clock } from "../support/real-clock.ts";
import { recordingLog, steadyRandom } from "../support/source-ports.ts";

const [reference = "", output = ""] = process.argv.slice(2);
const threadEntry = new URL("../../dist/images/rootfs-thread.js", import.meta.url);

const began = performance.now();
const before = process.cpuUsage();
const source = createImageSource({ clock, random: steadyRandom, log: recordingLog() });
const platform = hostPlatform(process.arch);
const image = await source.resolve(reference, { platform, scratchDir: dirname(output) });
const builder = createRootfsBuilder({ clock, threadEntry });
const { digest, timings } = await builder.build(image, output, { sync: false });
await image.close();
const { user, system } = process.cpuUsage(before);
const cpuMs = (user + system) / 1000;
console.log(JSON.stringify({ insideMs: performance.now() - began, cpuMs, digest, timings }));
