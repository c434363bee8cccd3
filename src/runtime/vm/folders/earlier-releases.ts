/**
 * How the folders of earlier releases differ. They are read as they are, without a migration,
 * because they also arrive later, in backups and from other nodes.
 */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import type { RuntimeDriver } from "../../../domain/index.ts";

/** The CPU model of snapshots whose record names none. */
export const LEGACY_CPU = "max";

/** Records of 0.1.0 may lack the CPU model, and the drives for volumes. */
export const storedCpuSchema = z.string().default(LEGACY_CPU);
export const storedDrivesSchema = z.array(z.string()).default([]);

/** Folders of 0.1.0 have no `DRIVER_FILE`. The first of these files that exists decides there. */
export const LEGACY_MARKS: readonly (readonly [name: string, driver: RuntimeDriver["name"]])[] = [
  ["vm.json", "qemu"],
  ["disk.qcow2", "qemu"],
  ["instance", "exec"],
  ["sandbox.json", "rootfs"],
];

/** Marks a VM that was started from the sandbox's own state, or from that of a forked sandbox. */
export const OWN_ORIGIN = "own-origin";

/** With this mark, the state from which the VM started counts toward the sandbox's size. */
export const markOwnOrigin = (vmDir: string): Promise<void> =>
  writeFile(join(vmDir, OWN_ORIGIN), "", { mode: 0o600 });
