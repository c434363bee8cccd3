/** Entry point of the disk server. The daemon starts it, and waits for a line on its output. */
import { NbdServer } from "./server.ts";

const [dir = "", identity = ""] = process.argv.slice(2);
// The daemon may end before it has read the line.
process.stdout.on("error", () => undefined);
const server = new NbdServer(dir, identity);
// When the host shuts down, guests need their images until they are paused or have flushed.
for (const signal of ["SIGTERM", "SIGINT", "SIGHUP"])
  process.on(signal, () => server.endWhenUnused());
void server.run(() => process.stdout.write("listening\n")).then(() => process.exit(0));
