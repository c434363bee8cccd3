import { provenanceText, type ArtifactInfo } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { commandBox, copyable, facts, statusMark, timeAgo } from "../frame/bits.ts";
import { sizeFacts } from "../fragments/template-head.ts";
import { artifactWhy } from "../fragments/why.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { status } from "../frame/status.ts";
import type { Visitor } from "../frame/visitor.ts";

export const artifactPage = (artifact: ArtifactInfo, visitor: Visitor): Html => {
  const { now } = visitor;
  const isOperator = visitor.caller.project === undefined;
  const id = artifact.artifact_id;
  return html`<div class="head">
      <div>
        ${isOperator ? html`<p class="crumb"><a href="/ui/storage">Storage</a></p>` : nothing}
        <h1>Root filesystem ${statusMark(status(artifact.status))}</h1>
        <p class="lead">${artifact.source_image_ref}</p>
      </div>
    </div>
    ${
      isOperator
        ? html`<section>
            <h2>Why is it still here?</h2>
            ${artifactWhy(id, visitor)}
          </section>`
        : nothing
    }
    <section class="split">
      <div class="card">
        <h2>Facts</h2>
        ${facts([
          ["Artifact", copyable(id)],
          ["Digest", artifact.digest === "" ? undefined : copyable(artifact.digest)],
          ...sizeFacts(artifact.data_bytes, artifact.ext4_size_bytes, artifact.disk_bytes),
          ["Image", copyable(artifact.source_image_ref)],
          ["Image digest", copyable(artifact.source_image_digest)],
          ["Last error", artifact.last_error],
          [
            "On nodes",
            artifact.holders.length === 0
              ? "none"
              : join(
                  artifact.holders.map((node) => html`<a href="/ui/nodes/${node}">${node}</a> `),
                ),
          ],
          ["Created", timeAgo(artifact.created_at, now)],
          ["Changed", timeAgo(artifact.updated_at, now)],
          ["Provenance", provenanceText(artifact)],
          [
            "Packages",
            artifact.provenance?.packages_digest === undefined
              ? "not listed"
              : html`<a href="/ui/artifacts/${id}/packages">SPDX document</a>`,
          ],
        ])}
      </div>
      ${
        isOperator
          ? html`<div class="card">
              <h2>From the command line</h2>
              ${commandBox(commandLines.whyArtifact(id), "Why")}
              ${commandBox(commandLines.collectPreview(), "Garbage")}
            </div>`
          : nothing
      }
    </section>`;
};
