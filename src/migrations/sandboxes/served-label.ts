/**
 * 0.3.0 to 0.5.0 have a sandbox's `served_volumes` only in a label. A sandbox keeps that label
 * beside the field, because a member that runs 0.5.0 may still list the sandbox or take it over.
 */
import {
  type MemberRelease,
  type RunSandboxRequest,
  type SandboxInfo,
  isUpgraded,
  listVolumeNames,
} from "../../domain/index.ts";

const LABEL = "templatecenter.docker.shares";

type Labels = Readonly<Record<string, string>>;

export function withServedField<T extends RunSandboxRequest | SandboxInfo>(sandbox: T): T {
  const text = sandbox.labels?.[LABEL];
  if (text === undefined || sandbox.served_volumes !== undefined) return sandbox;
  // In 0.3.0 the label names the shares, which have become mounts.
  const mounted = listVolumeNames({ mounts: sandbox.mounts });
  const served_volumes = text.split(",").filter((name) => !mounted.includes(name));
  return served_volumes.length === 0 ? sandbox : { ...sandbox, served_volumes };
}

/** Adds the label to a start while a member runs 0.5.0, which accepts the field but ignores it. */
export function withServedLabel(
  request: RunSandboxRequest,
  listMembers: () => readonly MemberRelease[],
): RunSandboxRequest {
  const { served_volumes = [], labels } = request;
  if (served_volumes.length === 0 || listMembers().every(isUpgraded)) return request;
  return { ...request, labels: { ...labels, [LABEL]: served_volumes.join() } };
}

export function withoutServedLabel({ [LABEL]: _served, ...labels }: Labels): Labels {
  return labels;
}
