import type { ChildProcess } from "node:child_process";

export function unpackDockerd(): string[];
export function spawnDockerd(options: {
  dir: string;
  socket: string;
  cgroup: string;
  logPath: string;
  preferredDirs?: readonly string[];
}): ChildProcess;
export function removeCgroup(cgroup: string): void;
