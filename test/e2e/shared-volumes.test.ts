/** The daemon decides at each start which sandbox gets a volume's disk, and serves the others. */
import { expect, it } from "vitest";
import {
  create,
  createContainer,
  createVolume,
  expectFileSystem,
  inspect,
  listTemporaryGuests,
  start,
  stop,
  useSharedVolumes,
} from "./setup/shared-volumes.ts";
import { cli, sh } from "./setup/volume-pair.ts";

useSharedVolumes();

it("gives the disk to a container that was created while its predecessor had the disk", async () => {
  await createVolume("rows");
  await createContainer("old", "rows");
  await start("old");
  await sh("old", "echo kept > /data/note");
  expect(await createContainer("new", "rows")).not.toHaveProperty("volumes");
  await cli("sandbox", "delete", "old");
  expect(await start("new")).toMatchObject({ volumes: [{ name: "rows", path: "/data" }] });
  await expectFileSystem("new", "ext4");
  expect(await sh("new", "cat /data/note")).toBe("kept\n");
  expect((await inspect("new")).main).not.toHaveProperty("earlier_end");
});

it("serves a second writer, also while the sandbox with the disk is stopped", async () => {
  await createVolume("both");
  const mounts = [{ name: "both", path: "/data" }];
  await create("first", { mounts });
  await create("second", { mounts });
  await expectFileSystem("second", "fuse");
  await sh("first", "echo 1 >> /data/log");
  await sh("second", "echo 2 >> /data/log");
  await stop("first");
  await sh("second", "echo 3 >> /data/log");
  expect(await listTemporaryGuests()).toMatchObject([{ purpose: "volume" }]);
  await expect(create("alone", { volumes: mounts })).rejects.toThrow(
    "other sandboxes share the volume both",
  );

  await start("first");
  expect(await listTemporaryGuests()).toEqual([]);
  await expectFileSystem("first", "ext4");
  await sh("second", "echo 4 >> /data/log");
  expect(await sh("first", "cat /data/log")).toBe("1\n2\n3\n4\n");
});
