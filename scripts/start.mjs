// Runs `npm start`: sets up, then runs the daemon with the guest assets of the set-up. Arguments
// after `--` go to `templatecenter daemon`, such as `--detach`.
import { spawn } from "node:child_process";
import { join } from "node:path";
import { guestDir } from "./lib/tools.mjs";
import { provide } from "./setup/provide.mjs";

// Copied before the setup puts the tests' programs on the PATH.
const env = { ...process.env, TEMPLATECENTER_GUEST_DIR: guestDir };
provide(["demo"]);
const main = join(import.meta.dirname, "../dist/daemon/main.js");
const daemon = spawn(process.execPath, [main, "daemon", ...process.argv.slice(2)], {
  stdio: "inherit",
  env,
});
// Ctrl-C in a terminal reaches the daemon directly; other signals to this process are forwarded.
process.on("SIGINT", () => undefined);
process.on("SIGTERM", () => daemon.kill("SIGTERM"));
daemon.on("exit", (code) => process.exit(code ?? 1));
