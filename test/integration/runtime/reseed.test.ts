/** No program of a restored guest draws a random value that another guest draws too. */
import { test } from "vitest";
import { bootRandomGuests, expectNoRepeats, readLog, readLogs } from "./random-guests.ts";
import { fork } from "./saved-guests.ts";

const on = bootRandomGuests();

test("sandboxes of a template differ from their first moment, also those of warm VMs", async () => {
  await on.driver.warm(on.template, on.guest, 1);
  await on.restore("warm");
  await on.driver.warm(on.template, on.guest, 0);
  await on.restore("cold");
  expectNoRepeats(await readLogs(on, "warm", "cold"));
});

test("forks repeat no value of the original or of each other", async () => {
  await on.restore("original");
  await fork(on, "original", "one", "two");
  expectNoRepeats(await readLogs(on, "original", "one", "two"));
});

test("neither a snapshot's sandbox nor a rollback repeats what followed the snapshot", async () => {
  await on.restore("original");
  const snapshot = await on.take("original", "snap");
  const before = await readLog(on, "original");
  await on.driver.rollback({ sandboxId: "original", snapshot, guest: on.guest });
  await on.restore("copy", snapshot);
  expectNoRepeats([before, ...(await readLogs(on, "original", "copy"))]);
});
