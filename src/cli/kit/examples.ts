/** The examples in the help of single commands. Groups have theirs where they are registered. */
import type { Command } from "commander";
import { commandPath } from "./command-tree.ts";

/** For commands that exist at the top and in a group. `@` stands for the command's path. */
const SHARED = {
  exec: ["@ -it web sh", "@ -u app -w /srv -e DEBUG=1 web ./migrate", "@ -i web cat < notes.txt"],
  logs: ["@ web", "@ -f --tail 20 web"],
  cp: [
    "@ data.csv web:/srv/          # into the folder /srv",
    "@ web:/srv/out results        # the file or folder as results",
    "@ web:/srv - | tar -t         # as a tar archive; - also reads one",
  ],
  stop: ["@ web", "@ -t 60 db cache"],
  fork: ["@ web", "@ web --count 25 --timeout 10m"],
  pause: ["@ web", "@ --no-memory web"],
  resume: ["@ web", "@ web --timeout 1h"],
  build: [
    "@ . --name web",
    "@ . -f docker/Dockerfile --target test --build-arg VERSION=1.2",
    "@ . -q --expose 8080 --memory 4g",
  ],
  templates: ["@", "@ -q nginx:1.27", "@ --format '{{.ID}} {{.Image}}'"],
  deleteTemplates: ["@ web", "@ tpl-0123456789ab old-web"],
} as const;

const EXAMPLES: Readonly<Record<string, readonly string[]>> = {
  run: [
    "@ --rm -it debian:13",
    "@ --rm python:3.13 python -c 'print(6 * 7)'",
    "@ -d --name web -p 8080:80 -v site:/usr/share/nginx/html nginx:1.27",
    "@ --rm -i --cpus 4 --memory 8g -e TOKEN my-template sh < job.sh",
  ],
  ps: [
    "@ -a",
    "@ -q --filter status=stopped --filter label=team=a",
    "@ --format 'table {{.Name}}\\t{{.Status}}\\t{{.Ports}}'",
  ],
  exec: SHARED.exec,
  logs: SHARED.logs,
  cp: SHARED.cp,
  stop: SHARED.stop,
  fork: SHARED.fork,
  pause: SHARED.pause,
  resume: SHARED.resume,
  start: ["@ web", "@ --idle web"],
  kill: ["@ web", "@ -s HUP web"],
  restart: ["@ web", "@ -t 60 db"],
  wait: ["@ job", "@ job-1 job-2"],
  attach: ["@ shell", "@ --no-stdin job"],
  pull: ["@ python:3.13", "@ -q oci:./image:v1", "@ --file images.txt --failed-file failed.txt"],
  "port-forward": ["@ db 5432", "@ web 8080:80 :443", "@ --stdio work 22"],
  "docker-api": ["@ --socket docker.sock --detach", "@ --socket docker.sock --memory 4g"],
  create: ["@ --name job python:3.13 python /job.py"],
  rm: ["@ web", "@ -f web db"],
  build: SHARED.build,
  images: SHARED.templates,
  rmi: SHARED.deleteTemplates,
  inspect: ["@ web", "@ -f '{{.ExitCode}} {{.node_id}}' web"],
  version: ["@", "@ --json"],
  daemon: ["@ --data-dir ./data", "@ --detach --listen 127.0.0.1:7330"],
  doctor: ["@", "@ --sandboxes", "@ --json", "@ --url https://registry.example.com"],
  gc: ["@ --dry-run", "@"],
  audit: ["@ --since 1h", "@ -f --actor token:ci"],
  "sandbox run": ["@ web --name shop", "@ web --count 20 --timeout 10m", "@ --rm web echo hello"],
  "sandbox exec": SHARED.exec,
  "sandbox logs": SHARED.logs,
  "sandbox cp": SHARED.cp,
  "sandbox stop": SHARED.stop,
  "sandbox start": ["@ web", "@ --idle web"],
  "sandbox list": ["@ --cluster", "@ -q --filter name=test-", "@ -a --format json"],
  "sandbox info": ["@ web", "@ sb-0123456789ab --json"],
  "sandbox delete": ["@ web", "@ -f sb-0123456789ab old"],
  "sandbox pause": SHARED.pause,
  "sandbox resume": SHARED.resume,
  "sandbox recover": ["@ web --accept-data-loss"],
  "sandbox fork": SHARED.fork,
  "sandbox timeout": ["@ web 2h", "@ web none"],
  "sandbox resize": ["@ web --cpus 4", "@ web --memory 4g"],
  "sandbox network": ["@ web", "@ web --allow-out pypi.org", "@ web --open --deny-out 203.0.113.7"],
  "sandbox egress": [
    "@ web --http 'allow GET api.example.com/v1/*' --http 'deny *'",
    "@ web --add-http 'deny api.example.com/v1/billing*'",
    "@ web --check GET https://api.example.com/v1/models",
  ],
  "sandbox stats": ["@", "@ web db"],
  "tpl create-from-image": [
    "@ --image nginx:1.27 --name web --expose-port 80",
    "@ --image python:3.13 --name python --on-demand --copies 3",
    "@ --image oci:./layout:v1 --memory 512m --wait --json",
  ],
  "tpl build": SHARED.build,
  "tpl list": [...SHARED.templates, "@ -o wide"],
  "tpl info": ["@ web", "@ web --include-request --json"],
  "tpl delete": SHARED.deleteTemplates,
  "tpl commit": ["@ sb-0123456789ab --name web-with-tools"],
  "tpl redo": ["@ web", "@ web --failed-only"],
  "tpl watch": ["@ web"],
  "tpl export": ["@ web -o web.bundle"],
  "tag promote": ["@ stable web", "@ stable tpl-0123456789ab --from old-web"],
  "tag rollback": ["@ stable"],
  "job list": ["@ --status RUNNING", "@ --template-id web -q"],
  "job log": ["@ 5f0c2a9e", "@ -f 5f0c2a9e"],
  "job cancel": ["@ 5f0c2a9e"],
  "upload list": ["@", "@ --project acme -q"],
  "upload delete": ["@ --unused", "@ --unused --project acme"],
  "volume create": ["@ data --size 20GiB", "@ data --node host-2", "@ trial --from data:monday"],
  "volume list": ["@", "@ -q --filter dangling=true"],
  "volume copies": ["@ data 2"],
  "volume resize": ["@ data 40GiB"],
  "volume snapshot create": ["@ data monday"],
  "volume snapshot rollback": ["@ data monday"],
  "volume delete": ["@ data"],
  "snapshot create": ["@ web --name before-upgrade", "@ web --copies 2"],
  "snapshot list": ["@", "@ --sandbox web -q"],
  "snapshot rollback": ["@ web snap-0123456789ab"],
  "snapshot copies": ["@ snap-0123456789ab 3"],
  "snapshot delete": ["@ snap-0123456789ab"],
  mcp: [
    "@",
    "@ -v ./app:/work --secret GITHUB_TOKEN --allow-out github.com",
    "@ --image python:3.13 --server https://sandboxes.example --token-file token",
  ],
  "cluster token": ["@", "@ --uses 5 --ttl 1h"],
  "cluster join": ["@ - < join-token"],
  "cluster status": ["@", "@ --json"],
  "cluster drain": ["@", "@ host-2"],
  "token create": ["@ --name ci --role write", "@ --name agent --role use --template 'web*'"],
  "project suspend": ["@ shop", "@ shop --reason unpaid --timeout 5m"],
  "project create": ["@ shop"],
  "webhook create": ["@ alerts https://hooks.example.com/sandboxes"],
};

export const listExamples = (path: string): string[] =>
  EXAMPLES[path]?.map((line) => `templatecenter ${line.replace("@", path)}`) ?? [];

export function addExamples(group: Command): void {
  for (const command of group.commands) {
    const lines = listExamples(commandPath(command)).map((line) => `  ${line}\n`);
    if (lines.length > 0) command.addHelpText("before", `\nExamples:\n${lines.join("")}`);
    addExamples(command);
  }
}
