/** Prints what explains a failure, because the cluster and its logs end with the test. */
import { errorText } from "../../src/domain/index.ts";
import { run } from "./commands.ts";

const COMMANDS = [
  "grep ^E /var/log/kubelet.log | tail -n 10 | cut -c -600",
  "kubectl get events -A --sort-by=.lastTimestamp | tail -n 30",
  "tail -v -n 40 /var/log/pods/*/*/*.log | cut -c -600",
  "kubectl get pods -A -o wide",
];

export async function printEvidence(): Promise<void> {
  for (const command of COMMANDS) console.error(await run("sh", ["-c", command]).catch(errorText));
}
