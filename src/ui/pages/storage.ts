/** Shows how full the disks are, and a dry run of garbage collection on all nodes. */
import {
  consumersText,
  describeParts,
  largestObjectsText,
  type DiskUser,
  type GcReport,
  type LargestUsers,
  type StorageList,
  type TemplateInfo,
  type Unusable,
} from "../../domain/index.ts";
import { actionLink } from "../actions/action.ts";
import { STORAGE_ACTIONS } from "../actions/storage.ts";
import { table } from "../fragments/tables.ts";
import type { Visitor } from "../frame/visitor.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { count, formatSize } from "../frame/format.ts";
import { timeAgo } from "../frame/bits.ts";
import { templateName } from "../models/templates.ts";
import type { Names } from "../models/names.ts";
import { storageMeaning } from "../models/nodes.ts";

function withNames(largest: LargestUsers | undefined, names: Names): LargestUsers | undefined {
  const toName = ({ kind, id }: DiskUser) => {
    if (id === undefined) return undefined;
    if (kind === "snapshot") return names.template(id);
    return kind === "sandbox" || kind === "checkpoint" ? names.sandbox(id) : id;
  };
  return (
    largest && {
      ...largest,
      objects: largest.objects.map((user) => ({ ...user, id: toName(user) })),
    }
  );
}

const secondsAgo = (seconds: number, now: number): Html =>
  timeAgo(new Date(seconds * 1_000).toISOString(), now);

const disks = ({ items }: StorageList, names: Names, now: number): Html =>
  table(
    "Storage of the nodes",
    ["Node", "Mode", "In use", "Free", "Sandboxes and volumes", "Largest", "Measured"],
    items.map(
      (report) =>
        html`<tr id="disk-${report.node_id}">
          <th scope="row"><a href="/ui/nodes/${report.node_id}">${report.node_id}</a></th>
          <td>
            ${report.mode}${storageMeaning(report) === "" ? "" : `: ${storageMeaning(report)}`}
          </td>
          <td>
            <meter
              min="0"
              max="100"
              high="85"
              value="${Math.round(report.usage_pct)}"
              aria-label="Disk of ${report.node_id} used"
            ></meter>
            ${Math.round(report.usage_pct)} %
          </td>
          <td>${formatSize(report.free_bytes)} of ${formatSize(report.total_bytes)}</td>
          <td>
            ${consumersText(report.held_by) || (report.held_by === undefined ? "unknown" : "none")}
          </td>
          <td>
            ${largestObjectsText(withNames(report.largest, names), 3) || (report.largest === undefined ? "unknown" : "none")}
          </td>
          <td>${secondsAgo(report.last_updated_at, now)}</td>
        </tr>`,
    ),
  );

function dataFolders({ items }: StorageList, now: number): Html {
  const folders = items.flatMap(({ node_id, data_folder }) =>
    data_folder ? { node_id, ...data_folder } : [],
  );
  if (folders.length === 0) return nothing;
  const row = (name: string, cells: readonly (Html | string)[]) =>
    html`<tr>
      <th scope="row">${name}</th>
      ${join(cells.map((cell) => html`<td>${cell}</td>`))}
    </tr>`;
  const rows = [
    row(
      "Total",
      folders.map(({ bytes }) => formatSize(bytes)),
    ),
    ...describeParts(folders).map(({ name, sizes }) => row(name, sizes.map(formatSize))),
    row(
      "Measured",
      folders.map(
        ({ measured_at, problem }) =>
          html`${secondsAgo(measured_at, now)}${problem === undefined ? nothing : html`<p class="err">Incomplete: ${problem}</p>`}`,
      ),
    ),
  ];
  const heads = ["Part", ...folders.map(({ node_id }) => node_id)];
  return section("Data folders", rows.length, () => table("Data folders", heads, rows));
}

const listPacks = ({ items }: StorageList) =>
  items.flatMap(({ node_id, image_packs }) => (image_packs ? { node_id, ...image_packs } : []));

type NodePacks = ReturnType<typeof listPacks>[number];

const packTotals = (all: readonly NodePacks[]): Html =>
  table(
    "Packs of the nodes",
    ["Node", "Images", "Packs", "Without sharing", "Unused"],
    all.map(
      (packs) =>
        html`<tr id="packs-${packs.node_id}">
          <th scope="row"><a href="/ui/nodes/${packs.node_id}">${packs.node_id}</a></th>
          <td>${packs.images}</td>
          <td>${formatSize(packs.bytes)}</td>
          <td>${formatSize(packs.unshared_bytes)}</td>
          <td>
            ${formatSize(packs.unused_bytes)}
            ${packs.problem === undefined ? nothing : html`<p class="err">${packs.problem}</p>`}
          </td>
        </tr>`,
    ),
  );

const LARGEST_IMAGES = 10;

interface StorageNames extends Names {
  /** A node may have measured an image before the image had its template. */
  readonly findTemplateOf: (artifactId: string) => TemplateInfo | undefined;
}

function imageSections(list: StorageList, { findTemplateOf }: StorageNames): Html {
  const all = listPacks(list);
  if (all.length === 0) return nothing;
  const rows = all
    .flatMap(({ node_id, largest }) => largest.map((image) => ({ node_id, ...image })))
    .sort((a, b) => b.own_bytes - a.own_bytes)
    .slice(0, LARGEST_IMAGES)
    .map((measured) => {
      const { node_id, artifact_id, image, bytes, own_bytes } = measured;
      const template = findTemplateOf(artifact_id);
      const { template_id, project } = template ?? measured;
      const name = template === undefined ? image || artifact_id : templateName(template);
      const path = template_id ? `templates/${template_id}` : `artifacts/${artifact_id}`;
      return html`<tr id="image-${node_id}-${artifact_id}">
        <th scope="row"><a href="/ui/${path}">${name}</a></th>
        <td>${project ?? (template_id === undefined ? "none" : "operator")}</td>
        <td>${node_id}</td>
        <td>${formatSize(bytes)}</td>
        <td>${formatSize(own_bytes)}</td>
      </tr>`;
    });
  const heads = ["Image", "Owner", "Node", "Size of its files", "In no other image"];
  return html`${section("Images in packs", all.length, () => packTotals(all))}
  ${section("Largest images, without their saved guests", rows.length, () => table("Largest images", heads, rows))}`;
}

/** Rows of each table. */
const LISTED = 50;

const artifacts = ({ items }: GcReport, now: number): Html =>
  table(
    "Unreferenced artifacts",
    ["Artifact", "Status", "Why", "Due", "On nodes"],
    items.slice(0, LISTED).map(
      (report) =>
        html`<tr id="garbage-${report.artifact_id}">
          <th scope="row">
            <a href="/ui/artifacts/${report.artifact_id}"><code>${report.artifact_id}</code></a>
          </th>
          <td>${report.status}</td>
          <td>${report.why}</td>
          <td>${timeAgo(report.due_at, now)}</td>
          <td>
            ${report.nodes.map(({ node_id, bytes }) => `${node_id} ${formatSize(bytes)}`).join(", ")}
          </td>
        </tr>`,
    ),
  );

const orphans = ({ orphans: found }: GcReport, now: number): Html =>
  table(
    "Orphan files",
    ["File", "Node", "Size", "Due"],
    found.slice(0, LISTED).map(
      (orphan) =>
        html`<tr>
          <th scope="row"><code>${orphan.folder}/${shortName(orphan.name)}</code></th>
          <td>${orphan.node_id}</td>
          <td>${formatSize(orphan.bytes)}</td>
          <td>
            ${orphan.kept === undefined ? timeAgo(orphan.due_at, now) : `never: ${orphan.kept}`}
          </td>
        </tr>`,
    ),
  );

const unusable = (found: readonly Unusable[]): Html =>
  table(
    "Unusable data that is kept",
    ["Name", "Node", "Reason", "What to do"],
    found.slice(0, LISTED).map(
      (unusable) =>
        html`<tr>
          <th scope="row"><code>${unusable.name}</code></th>
          <td>${unusable.node_id}</td>
          <td>${unusable.reason}</td>
          <td>${unusable.advice}</td>
        </tr>`,
    ),
  );

const shortName = (name: string): string => (name.length > 24 ? `${name.slice(0, 23)}…` : name);

const evictions = ({ evictions: due }: GcReport): Html =>
  table(
    "Copies to be removed for disk space",
    ["Artifact", "Node", "Size", "Why"],
    due.slice(0, LISTED).map(
      (eviction) =>
        html`<tr id="eviction-${eviction.node_id}-${eviction.artifact_id}">
          <th scope="row">
            <a href="/ui/artifacts/${eviction.artifact_id}"><code>${eviction.artifact_id}</code></a>
          </th>
          <td>${eviction.node_id}</td>
          <td>${formatSize(eviction.bytes)}</td>
          <td>${eviction.why}</td>
        </tr>`,
    ),
  );

const section = (title: string, number: number, content: () => Html): Html =>
  html`<section>
    <h2>${title}</h2>
    ${number === 0 ? html`<p>None.</p>` : content()}
  </section>`;

/** A part of the dry run, which may have thousands of rows. */
const planSection = (title: string, number: number, content: () => Html): Html =>
  section(
    title,
    number,
    () =>
      html`${content()}${number <= LISTED ? nothing : html`<p class="sub more">And ${number - LISTED} more: <code>templatecenter gc --dry-run</code> lists all.</p>`}`,
  );

export const storagePage = (
  list: StorageList,
  plan: GcReport,
  names: StorageNames,
  visitor: Visitor,
): Html =>
  html`<div class="head">
      <div>
        <h1>Storage</h1>
        <p class="lead">
          ${
            plan.items.length + plan.orphans.length === 0
              ? "Everything stored here is in use: there is nothing to remove."
              : `${formatSize(plan.bytes)} in ${count(plan.items.length, "root filesystem")} without a user; ${count(plan.orphans.length, "file")} without a record.`
          }
        </p>
      </div>
      <div class="acts">
        ${plan.in_touch ? actionLink(STORAGE_ACTIONS.collect, undefined, visitor, { look: "" }) : nothing}<a
          class="btn"
          href="/ui/storage/retention"
          >Retention</a
        ><a class="btn" href="/ui/usage">Usage of projects</a>
      </div>
    </div>
    ${plan.in_touch ? nothing : html`<p class="notice warn">Nothing is removed now: ${plan.held_back}.</p>`}
    ${list.error === undefined ? nothing : html`<p class="err">${list.error}</p>`}
    ${join(
      plan.unanswered.map(
        ({ node_id, reason }) => html`<p class="err">No response from ${node_id}: ${reason}</p>`,
      ),
    )}
    ${disks(list, names, visitor.now)} ${dataFolders(list, visitor.now)}
    ${imageSections(list, names)}
    ${planSection("Artifacts to be removed", plan.items.length, () => artifacts(plan, visitor.now))}
    ${planSection("Copies to be removed for disk space", plan.evictions.length, () => evictions(plan))}
    ${planSection("Orphan files", plan.orphans.length, () => orphans(plan, visitor.now))}
    ${
      plan.unusable === undefined || plan.unusable.length === 0
        ? nothing
        : planSection("Unusable data that is kept", plan.unusable.length, () =>
            unusable(plan.unusable ?? []),
          )
    }`;
