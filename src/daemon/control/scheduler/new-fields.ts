/** Refuses the fields of a start that some member does not know. A sandbox may move to any member. */
import { AppError, type RunSandboxRequest } from "../../../domain/index.ts";

export type ListMembers = () => readonly {
  readonly node_id: string;
  readonly features?: readonly string[] | undefined;
}[];

/** @throws AppError upgrade_incomplete */
export function assertFieldsKnown(
  { guest, mounts = [] }: RunSandboxRequest,
  listMembers: ListMembers,
): void {
  const assertFeature = (feature: string, subject: string): void => {
    const nodes = listMembers().flatMap(({ node_id, features }) =>
      features?.includes(feature) ? [] : node_id,
    );
    if (nodes.length === 0) return;
    const text = `${subject} needs this release on all nodes: upgrade ${nodes.join(", ")}`;
    throw new AppError("upgrade_incomplete", text, { meta: { nodes } });
  };
  if (guest?.mac_address !== undefined) assertFeature("mac_addresses", "a MAC address");
  if (mounts.some(({ subpath }) => subpath !== undefined)) assertFeature("subpaths", "a subpath");
}
