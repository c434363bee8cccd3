import { listPages, testPages } from "./pages.ts";

/** They make the cluster, the template and the project that the other pages use. */
const FIRST = [
  "docs/operate/installing.md",
  "docs/operate/clusters.md",
  "docs/use/templates.md",
  "docs/operate/projects.md",
];
/** `test:bucket` and `test:kvm -- container` have the servers that these pages need. */
const ELSEWHERE = ["docs/operate/bucket.md", "docs/operate/container.md"];

const others = listPages("docs/operate").filter((path) => !ELSEWHERE.includes(path));

testPages(3, [...FIRST, ...others]);
