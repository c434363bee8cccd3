/** Pauses, resumes and forks a sandbox in turn, in a process that the test kills. */
import { join } from "node:path";
import { openDriver, webGuest } from "../../support/guest.ts";

const [dataDir = "", sandboxId = ""] = process.argv.slice(2);
const { driver } = await openDriver(dataDir);
const guest = webGuest();
const copies = [{ sandboxId: "copy", dir: join(dataDir, "sandboxes/copy") }];
for (;;) {
  process.stdout.write("pause\n");
  await driver.pause({ sandboxId });
  process.stdout.write("resume\n");
  await driver.resume({ sandboxId, guest });
  process.stdout.write("fork\n");
  await driver.fork({ sandboxId, copies, guest });
  await driver.remove("copy");
}
