/** Checks for `doctor` which QEMU is installed, and whether the sandboxes run it. */
import {
  errorText,
  outdatedGuestsFinding,
  versionFindings,
  type Finding,
} from "../../domain/index.ts";
import { listOwnArchitectures } from "../host/architecture.ts";
import { findInstalledQemu, findOutdatedGuests } from "../../runtime/drivers.ts";
import type { State } from "./state.ts";

interface ProgramCheckDeps extends Pick<State, "config" | "dirs" | "accessTokens"> {
  /** A temporary guest runs no command and ends by itself, and its pause would stall a volume. */
  readonly isTemporary: (sandboxId: string) => boolean;
}

const toUnknown = (check: string, error: unknown): Finding => ({
  check,
  result: "warn",
  detail: `could not be checked: ${errorText(error)}`,
  fix: "install or finish updating QEMU and templatecenter, and run doctor again",
});

async function checkPrograms({
  config,
  dirs,
  accessTokens,
  isTemporary,
}: ProgramCheckDeps): Promise<Finding[]> {
  const architectures = listOwnArchitectures(config.architectures, "qemu");
  const results = await Promise.allSettled(architectures.map(findInstalledQemu));
  const installed = results.flatMap((result) =>
    result.status === "fulfilled" ? result.value : [],
  );
  const failures = results.flatMap((result) =>
    result.status === "rejected" ? toUnknown("QEMU", result.reason) : [],
  );
  // Without its QEMU, a sandbox that is paused on this advice would not resume.
  if (failures.length > 0) return [...versionFindings(installed), ...failures];
  const isApiOpen = config.api_token_file === "" && !accessTokens.isRequired();
  const guests = await findOutdatedGuests(dirs.sandboxes, installed).then(
    (all) =>
      outdatedGuestsFinding(
        all.filter(({ id }) => !isTemporary(id)),
        isApiOpen,
      ),
    (error: unknown) => toUnknown("programs", error),
  );
  return [...versionFindings(installed), guests];
}

/** Concurrent requests share a check, because each check starts processes. */
export function createProgramCheck(deps: ProgramCheckDeps): () => Promise<Finding[]> {
  let running: Promise<Finding[]> | undefined;
  return () => (running ??= checkPrograms(deps).finally(() => (running = undefined)));
}
