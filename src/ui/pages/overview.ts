import type { ClusterView, Overview, TemplateInfo } from "../../domain/index.ts";
import { html, type Html } from "../frame/html.ts";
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
  now: number,
): Html =>
  html`<div class="head">
      <div>
        <h1>Overview</h1>
        <p class="lead">${overview.node.node_id}. ${nodeSentence(overview.node)}</p>
      </div>
      <div class="acts">
        <a class="btn primary" href="/ui/run">New sandbox</a
        >${actionLink(JOB_ACTIONS.create, undefined, visitor, { look: "" })}
      </div>
    </div>
    ${emulation}${tiles(overview)}${attentionList(overview, now)}${sandboxes}
    <section>
      <h2>Nodes</h2>
      ${nodes}
    </section>
    ${graphsPlaceholder({})}
    <section>
      <h2>Cluster</h2>
      ${healthStrip(cluster, now)}
    </section>
    ${activeJobs(overview.active_jobs, getName, now)}${recentTemplates(recent, visitor)}`;
