/** Describes an artifact's provenance, on the command line and on the page. */
interface ProvenanceFields {
  readonly provenance?:
    { readonly node_id: string; readonly built_at: string; readonly key: string } | undefined;
  readonly provenance_status?: "unknown" | "member" | "foreign" | "invalid" | undefined;
}

export function provenanceText({
  provenance,
  provenance_status: status,
}: ProvenanceFields): string {
  if (provenance === undefined) return "unknown";
  const { node_id, built_at, key } = provenance;
  const made = `built on ${node_id} at ${built_at}`;
  if (status === "invalid") return `NOT GENUINE: its signature is wrong (it says: ${made})`;
  if (status === "foreign") return `${made}, signed by ${key}, which is not a member here`;
  return status === "member" ? `${made}, signed by ${key}` : made;
}
