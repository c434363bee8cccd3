/** Converts the description of a sandbox, as any release has stored or sent it. Pure. */
import { type SandboxInfo, type SandboxRequest, readOwner } from "../../domain/index.ts";
import { convertVolumes, withoutServedFolders } from "./container-volumes.ts";
import { markMixedRules } from "./mixed-rules.ts";
import { withServedField } from "./served-label.ts";

/** The labels of 0.3.0's temporary guests, with their idle timeouts. */
const STAND_INS = [
  ["templatecenter.docker.volume-server", 15],
  ["templatecenter.volume-files", 30],
] as const;

/** A user's sandbox may have such a label too, and must not be deleted for that alone. */
const isStandIn = ({ labels, delete_when, idle_timeout_s }: SandboxInfo): boolean =>
  delete_when === "stopped" &&
  STAND_INS.some(([label, timeoutS]) => label in labels && idle_timeout_s === timeoutS);

/** 0.3.0 has a sandbox's owner and purpose only in its labels. */
function withFieldsFromLabels(stored: SandboxInfo): SandboxInfo {
  const info = { ...stored };
  const owner = readOwner(stored);
  if (owner !== undefined) info.owner = owner;
  if (stored.purpose === undefined && isStandIn(stored)) info.purpose = "volume";
  return info;
}

interface DescribedSandbox {
  readonly info: SandboxInfo;
  readonly spec: SandboxRequest;
}

/** Leaves a sandbox in today's form as it is. */
export function upgradeSandbox(stored: DescribedSandbox): DescribedSandbox {
  const { info, spec } = convertVolumes(withFieldsFromLabels(stored.info), stored.spec);
  return {
    info: markMixedRules(withServedField(info), spec),
    spec: withoutServedFolders(info, spec),
  };
}
