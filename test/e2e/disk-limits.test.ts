/** Real guests that write beyond their project's disk quota, or into their node's reserve. */
import { expect, test } from "vitest";
import { operate, refusedBy } from "../support/customers.ts";
import {
  customer,
  daemon,
  exec,
  get,
  untilStopped,
  useSmallDiskNode,
  write,
  writeAndWait,
} from "./setup/small-disk-node.ts";

useSmallDiskNode();

test("a guest that writes beyond the quota is stopped, and keeps its files", async () => {
  const acme = await customer("acme", 4);
  const [big, calm] = await Promise.all([acme.run({ name: "big" }), acme.run()]);
  const written = await exec(big, `echo kept >/note; ${writeAndWait("/big", 48)}`);
  expect(written.stderr).toContain("project acme may have 4.0 MiB (max_disk_bytes)");
  await untilStopped(big);
  expect(await get(big)).toMatchObject({
    end: { reason: "killed", exceeded: "disk_quota" },
    note: expect.stringContaining("its disk is kept"),
  });
  expect(await acme.start()).toMatchObject(refusedBy("max_disk_bytes"));
  expect(await exec(calm, `${write("/small", 2)} && echo done`)).toMatchObject({
    stdout: "done\n",
  });
  expect(await operate(daemon, "storage")).toContain(
    `largest on a: sandbox ${big} of project acme`,
  );
  await operate(daemon, `rm -f ${calm}`);
});
