/** Entry point of the disk server. The daemon starts it, and waits for a line on its output. */
import { NbdServer } from "./server.ts";

const [dir = "", identity = ""] = process.argv.slice(2);
// The daemon may end before it has read the line.
process.stdout.on("error", () => undefined);
void new NbdServer(dir, identity)
  .run(() => process.stdout.write("listening\n"))
  .then(() => process.exit(0));
