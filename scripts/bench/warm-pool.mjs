// Waits for a daemon's warm pool, whose work would otherwise slow down what it is compared with.
import { importTypeScript } from "./typescript.mjs";

export const { listProcesses, untilPoolIsIdle } = await importTypeScript(
  "src/cli/host-check/processes.ts",
);
