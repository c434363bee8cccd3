/** Declares a test for each page of a part of the manual, on hosts that these pages share. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Hosts, ROOT, openHosts } from "./hosts.ts";
import { runPage } from "./transcripts.ts";
import { scaled } from "../support/time-scale.ts";

/** A node that a page has restarted may need a moment to find its quorum. */
const CLEAN_UP = `templatecenter ps -aq | xargs -r templatecenter rm -f && until templatecenter token reset; do sleep 1; done`;

export const listPages = (folder: string): string[] =>
  readdirSync(join(ROOT, folder)).map((name) => `${folder}/${name}`);

/** Starts hosts with a running daemon for the tests of a file. */
export function useHosts(hostCount: number): () => Hosts {
  let hosts: Hosts;
  beforeAll(async () => {
    hosts = await openHosts(hostCount);
    for (let number = 1; number <= hostCount; number++)
      expect(await hosts.run("systemctl start templatecenter", number)).toMatchObject({
        exitCode: 0,
      });
  });
  afterAll(() => hosts.close());
  return () => hosts;
}

/** Runs the page's commands, and removes the sandboxes and tokens that they have left. */
export async function checkPage(hosts: Hosts, path: string): Promise<void> {
  await runPage(hosts, path);
  const { exitCode, output } = await hosts.run(CLEAN_UP);
  expect(exitCode, output).toBe(0);
}

/** @param pages later pages use what earlier pages have made; a page that is named twice runs once */
export function testPages(hostCount: number, pages: string[]): void {
  const getHosts = useHosts(hostCount);
  test(
    "the pages' commands print what the pages show",
    { timeout: scaled(1_200_000) },
    async () => {
      for (const path of new Set(pages)) await checkPage(getHosts(), path);
    },
  );
}
