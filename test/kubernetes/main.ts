/** The program behind `npm run test:kubernetes`. scripts/kubernetes.mjs runs it in isolation. */
import { unpackKubernetes } from "../../scripts/lib/kubernetes.mjs";
import { startControlPlane } from "./cluster/control-plane.ts";
import { startMachine } from "./cluster/machine.ts";
import { done } from "./commands.ts";
import { printEvidence } from "./evidence.ts";
import { checkRendering } from "./parts/rendering.ts";
import { checkSmallClusters } from "./parts/small-clusters.ts";
import { checkThreePods } from "./parts/three-pods.ts";

const [archive, ...parts] = process.argv.slice(2);
const { path, networkPlugins } = unpackKubernetes();
process.env["PATH"] = [...path, process.env["PATH"], "/usr/sbin", "/sbin"].join(":");
// The host's proxy cannot be reached from here.
for (const name of Object.keys(process.env)) {
  if (/_proxy$/i.test(name)) Reflect.deleteProperty(process.env, name);
}
process.env["HOME"] = process.env["XDG_CACHE_HOME"] = process.cwd();

try {
  await startControlPlane();
  done("the control plane runs");
  if (parts.includes("rendering")) await checkRendering();
  if (parts.some((name) => name !== "rendering")) {
    await startMachine(networkPlugins, archive!);
    done("the machine is ready");
  }
  if (parts.includes("three-pods")) await checkThreePods();
  if (parts.includes("small-clusters")) await checkSmallClusters();
  process.exit(0);
} catch (error) {
  await printEvidence();
  console.error(error);
  process.exit(1);
}
