import type { ClusterView, Overview, TemplateInfo } from "../../domain/index.ts";
import { RUN_ACTIONS } from "../actions/run.ts";
import { pageHead } from "../frame/bits.ts";
import { html, join, type Html } from "../frame/html.ts";
import type { JobNameLookup } from "../fragments/job-row.ts";
import { graphsPlaceholder } from "../fragments/graphs.ts";
import { healthStrip } from "../fragments/health-strip.ts";
import { nodeSentence } from "../models/nodes.ts";
import { activeJobs, attentionList, recentTemplates, tiles } from "../fragments/overview-parts.ts";
import { actionLink } from "../actions/action.ts";
import type { Visitor } from "../frame/visitor.ts";
import { JOB_ACTIONS } from "../actions/template-jobs.ts";

export const overviewPage = (
  overview: Overview,
  cluster: ClusterView,
  { emulation, nodes, sandboxes }: Readonly<Record<"emulation" | "nodes" | "sandboxes", Html>>,
  recent: readonly TemplateInfo[],
  visitor: Visitor,
  getName: JobNameLookup,
): Html =>
  html`${pageHead({
      title: "Overview",
      lead: `${overview.node.node_id}. ${nodeSentence(overview.node)}`,
      actions: join([
        actionLink(RUN_ACTIONS.create, undefined, visitor),
        actionLink(JOB_ACTIONS.create, undefined, visitor, { look: "" }),
      ]),
    })}
    ${emulation}${tiles(overview)}${attentionList(overview, visitor.now)}${sandboxes}
    <section>
      <h2>Nodes</h2>
      ${nodes}
    </section>
    ${graphsPlaceholder({})}
    <section>
      <h2>Cluster</h2>
      ${healthStrip(cluster, visitor.now)}
    </section>
    ${activeJobs(overview.active_jobs, getName, visitor.now)}${recentTemplates(recent, visitor)}`;
