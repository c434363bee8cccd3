import { BINARIES } from "../../scripts/lib/native.mjs";

/** The programs that the tests of agent and launcher run. sanitizers.test.ts replaces them. */
export const underTest = { agent: BINARIES.agent.path, launcher: BINARIES.launcher.path };

/** The search for leaks needs ptrace, which containers and the launcher's own filter refuse. */
export const SANITIZER_ENV = { ASAN_OPTIONS: "detect_leaks=0" };
