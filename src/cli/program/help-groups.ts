/** Groups the commands of `--help` by the task that they serve. */
import { type Command, Help } from "commander";

const GROUPS: Readonly<Record<string, string>> = {
  "Run sandboxes": "run create ps stop kill start restart wait rm inspect sandbox",
  "Work in a sandbox": "exec attach logs cp port-forward",
  "Keep state, and connect sandboxes": "fork pause resume snapshot volume network secret",
  "Make images and templates": "build pull images rmi tpl tag job upload import image",
  "Serve other programs": "docker-api mcp webhook",
  "Set up this host": "daemon config guest install-units runtime completion",
  "Operate a cluster": "cluster node compat backup restore bucket",
  "Control access": "token project usage audit",
  "Manage disk space": "storage gc retention artifact",
  "Find a problem": "doctor why resolve debug version help",
};
const ORDER = Object.values(GROUPS).flatMap((names) => names.split(" "));

/** Applies to the program alone, so it must follow whatever copies settings to the commands. */
export function groupHelp(program: Command): void {
  program.commandsGroup("Find a problem:").helpCommand(true);
  for (const command of program.commands) {
    const [heading = "Other commands"] =
      Object.entries(GROUPS).find(([, names]) => names.split(" ").includes(command.name())) ?? [];
    command.helpGroup(`${heading}:`);
  }
  const plain = new Help();
  program.configureHelp({
    subcommandTerm: (command) => [command.name(), ...command.aliases()].join("|"),
    visibleCommands: (parent) =>
      plain
        .visibleCommands(parent)
        .sort((a, b) => ORDER.indexOf(a.name()) - ORDER.indexOf(b.name())),
    groupItems: (_all, visible, getGroup) => plain.groupItems(visible, visible, getGroup),
  });
}
