// Runs `npm start`: sets up, then runs the daemon with the guest assets of the set-up. Arguments
// after `--` go to `templatecenter daemon`, such as `--detach`.
import { spawn, spawnSync } from "node:child_process";
import { userInfo } from "node:os";
import { dirname, isAbsolute, join } from "node:path";
import { fileURLToPath } from "node:url";

const root = dirname(dirname(fileURLToPath(import.meta.url)));
// bin/templatecenter looks for the guest by the same rule.
const { XDG_CACHE_HOME = "", HOME, TEMPLATECENTER_GUEST_DIR } = process.env;
const findCache = () =>
  isAbsolute(XDG_CACHE_HOME) ? XDG_CACHE_HOME : join(HOME || userInfo().homedir, ".cache");
const guestDir = TEMPLATECENTER_GUEST_DIR || join(findCache(), "templatecenter/guest");
const options = { stdio: "inherit", env: { ...process.env, TEMPLATECENTER_GUEST_DIR: guestDir } };
const setup = spawnSync(process.execPath, [join(root, "scripts/setup.mjs"), "demo"], options);
if (setup.status !== 0) process.exit(setup.status ?? 1);
const daemon = spawn(
  process.execPath,
  [join(root, "dist/daemon/main.js"), "daemon", ...process.argv.slice(2)],
  options,
);
// Ctrl-C in a terminal reaches the daemon directly; other signals to this process are forwarded.
process.on("SIGINT", () => undefined);
process.on("SIGTERM", () => daemon.kill("SIGTERM"));
daemon.on("exit", (code) => process.exit(code ?? 1));
