import { expect, test } from "vitest";
import { diagnoseKvm, type KvmDevice, type KvmHost } from "../../../../src/domain/index.ts";

const HOST: KvmHost = {
  device: undefined,
  user: "ann",
  isContainer: false,
  isVirtual: false,
  usesPvm: false,
  module: undefined,
};
const denied = (change: Partial<KvmDevice> = {}): Partial<KvmHost> => ({
  device: {
    openError: "EACCES",
    gid: 977,
    group: "virt",
    mayGroupUse: true,
    membership: "none",
    ...change,
  },
});

test.each<[string, Partial<KvmHost>, string, string]>([
  ["no virtualization", {}, "does not exist", "firmware"],
  ["no module", { module: "kvm_amd" }, "does not exist", "sudo modprobe kvm_amd"],
  [
    "a device without its module",
    { ...denied({ openError: "ENODEV" }), module: "kvm_intel" },
    "ENODEV",
    "modprobe kvm_intel",
  ],
  ["a virtual machine", { isVirtual: true }, "virtual machine", "enable nested"],
  ["a container", { isContainer: true }, "in this container", "--device /dev/kvm"],
  ["a container's user", { ...denied(), isContainer: true }, "group virt", "--group-add 977"],
  [
    "a mounted device",
    { ...denied({ openError: "EPERM" }), isContainer: true },
    "mode allows",
    "--device /dev/kvm",
  ],
  ["a missing group", denied(), "group virt", "`sudo usermod -aG virt ann`, log in again"],
  ["an old login", denied({ membership: "listed" }), "login began before", "newgrp virt"],
  ["root's group", denied({ gid: 0, group: "root" }), "no ordinary group", "usermod -aG kvm ann"],
  ["the mode 600", denied({ mayGroupUse: false }), "no ordinary group", "chmod g+rw"],
  ["a security policy", denied({ membership: "active" }), "mode allows", "SELinux"],
  ["PVM", { ...denied(), usesPvm: true }, "special guest kernel", "PVM is not supported"],
])("the diagnosis of %s has its own remedy", (_, change, cause, remedy) => {
  expect(diagnoseKvm({ ...HOST, ...change })).toEqual({
    cause: expect.stringContaining(cause),
    remedy: expect.stringContaining(remedy),
  });
});

test("a failed trial leads to a longer time limit, except with PVM", () => {
  expect(diagnoseKvm(HOST, "too slow")).toEqual({
    cause: "too slow",
    remedy: expect.stringContaining("kvm_trial_timeout"),
  });
  expect(diagnoseKvm({ ...HOST, usesPvm: true }, "too slow")).toEqual({
    cause: expect.stringMatching(/^too slow.*kvm_pvm/),
    remedy: expect.not.stringContaining("kvm_trial_timeout"),
  });
});
