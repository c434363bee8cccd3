/** What an ordinary user reads about the accelerator, on a host whose `/dev/kvm` is a plain file. */
import { beforeEach, expect, test } from "vitest";
import { scaled } from "../support/time-scale.ts";
import { DAEMON, OWN, ann, root, shellOf, useUserHost } from "./setup/user-host.ts";

useUserHost();
beforeEach(async () => {
  await root(`mkdir /home/dev; mount -t tmpfs -o mode=755 dev /home/dev
for name in null zero random urandom; do touch /home/dev/$name; mount --bind /dev/$name /home/dev/$name; done
ln -s /proc/self/fd /home/dev/fd; install -m 660 -g 977 /dev/null /home/dev/kvm
mount --rbind /home/dev /dev; mount -t tmpfs modules /sys/module
echo virt:x:977: >/etc/group`);
});

const START = `${DAEMON} --guest-dir /home/guest --sandbox-pool-size 0 --detach`;
const readPage = (path: string) =>
  ann(
    `node -e 'fetch("http://127.0.0.1:7330${path}").then((page) => page.text()).then(console.log)'`,
  );
const readDoctor = () => ann("templatecenter doctor || true");

test("the start, the log, systemd, the page and doctor give one cause and remedy", async () => {
  // The test's own host may be a container.
  const diagnosis =
    /^(?=[^]*emulation, because the user ann may not open \/dev\/kvm, which belongs to the group virt)[^]*(usermod -aG virt ann|--group-add 977)/;
  await root(`printf '#!/bin/sh\\necho "$@" >>/home/ann/notified\\n' >/home/clone/bin/systemd-notify
chmod 755 /home/clone/bin/systemd-notify`);
  expect(await ann(`NOTIFY_SOCKET=/home/ann/notify ${START}`)).toMatch(diagnosis);
  for (const file of [`${OWN}/daemon.log`, "~/notified"])
    await expect.poll(() => ann(`cat ${file}`)).toMatch(diagnosis);
  for (const path of ["/ui/", "/ui/nodes"]) expect(await readPage(path)).toMatch(diagnosis);
  expect(await readDoctor()).toMatch(diagnosis);

  await root("echo virt:x:977:bob,ann >/etc/group");
  await expect
    .poll(readDoctor, { timeout: scaled(30_000), interval: 1_000 })
    .toContain("log in again or run `newgrp virt`");
});

test("a trial that fails on a host with PVM is explained", async () => {
  await root("mkdir /sys/module/kvm_pvm; echo live >/sys/module/kvm_pvm/initstate");
  expect(await shellOf(1000, "/home/ann", 977)(`${START} --accelerator kvm`)).toMatch(
    /accelerator: waiting for KVM, because a trial[^]*kvm_pvm, which needs a special guest kernel/,
  );
});

test("configured emulation is named too", async () => {
  const cause = "emulation, because the configuration has";
  expect(await ann(`${START} --accelerator emulation`)).toContain(cause);
  expect(await readPage("/ui/")).toContain(cause);
});
