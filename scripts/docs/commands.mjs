/** The reference of commands: the help that each of them prints. */
import { load, page } from "./page.mjs";

async function createProgram(version) {
  const [{ runCli }, { registerLocal }] = await Promise.all([
    load("cli/run.ts"),
    load("cli/host/local.ts"),
  ]);
  const io = { out() {}, err() {}, env: {}, columns: 0 };
  let program;
  const extraCommands = (created) => {
    program = created;
    registerLocal(program, io, { version });
  };
  await runCli(["help"], io, { version, extraCommands });
  return program;
}

function readHelp(command) {
  let text = "";
  command.configureOutput({ writeOut: (part) => (text += part), getOutHasColors: () => false });
  command.outputHelp();
  return text.trim().replaceAll(/ +$/gm, "");
}

function toSections(command, words) {
  const children = command.createHelp().visibleCommands(command);
  const own = children.filter((child) => command.commands.includes(child));
  const heading = `${words.length > 1 ? "###" : "##"} ${words.join(" ") || command.name()}`;
  return [
    `${heading}\n\n\`\`\`text\n${readHelp(command)}\n\`\`\``,
    ...own.flatMap((child) => toSections(child, [...words, child.name()])),
  ];
}

export const commandsPage = async (version) =>
  page(
    "Commands",
    "the help of each command, which `--help` prints",
    "[Errors](errors.md) has the exit codes.",
    ...toSections(await createProgram(version), []),
  );
