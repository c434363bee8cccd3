import { BINARIES } from "../../scripts/lib/native.mjs";

/** The C programs that their own tests run. sanitizers.test.ts replaces them. */
export const underTest = {
  agent: BINARIES.agent.path,
  launcher: BINARIES.launcher.path,
  spawner: BINARIES.spawner.path,
};

/** The search for leaks needs ptrace, which containers and the launcher's own filter refuse. */
export const SANITIZER_ENV = { ASAN_OPTIONS: "detect_leaks=0" };
