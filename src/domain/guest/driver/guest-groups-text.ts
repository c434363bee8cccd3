/** Says which nodes can take each other's guests. */
import type { ClusterView } from "../../cluster/cluster.ts";

export function guestGroupTexts({ guests }: Pick<ClusterView, "guests">): string[] {
  const { groups = [], best_guest_cpu: best } = guests ?? {};
  const texts = groups.flatMap(({ nodes, refused_by }) => {
    const subject = `a guest of ${nodes.join(", ")}`;
    if (refused_by.length === 0) return `${subject} can continue on every node that runs guests`;
    return refused_by.map(
      (group) => `${subject} cannot continue on ${group.nodes.join(", ")}: ${group.reason}`,
    );
  });
  return best === undefined ? texts : [...texts, `best guest_cpu that all have: ${best}`];
}
