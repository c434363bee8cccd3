/** `port-forward`. The tunnel is loaded when it is needed. */
import { InvalidArgumentError, Option, type Command } from "commander";
import type { CliContext } from "../kit/context.ts";
import { port } from "../kit/create-options.ts";
import type { ForwardedPort } from "../../client/sandboxes/port-tunnel.ts";

interface Flags {
  readonly address: string;
  readonly stdio?: boolean;
}

function forwardedPort(text: string, before: readonly ForwardedPort[] = []): ForwardedPort[] {
  const [, local, remote] = /^(?:(\d*):)?(\d+)$/.exec(text) ?? [];
  if (remote === undefined) throw new InvalidArgumentError("must be PORT, LOCAL:PORT or :PORT.");
  return [
    ...before,
    { local: Number(local) === 0 ? 0 : port(local ?? remote), port: port(remote) },
  ];
}

export function registerPortForward(program: Command, context: CliContext): void {
  program
    .command("port-forward")
    .description("forward TCP ports of this machine to a sandbox on any node, until Ctrl-C")
    .argument("<sandbox>", "sandbox id or name")
    .argument("<ports...>", "PORT, LOCAL:PORT, or :PORT for a free local port", forwardedPort)
    .option("--address <host>", "where to listen; connections need no token", "127.0.0.1")
    .addOption(
      new Option("--stdio", "connect standard input and output to the port").conflicts("address"),
    )
    .action(
      async (
        sandbox: string,
        ports: [ForwardedPort, ...ForwardedPort[]],
        { address, stdio = false }: Flags,
        command: Command,
      ) => {
        const [first] = ports;
        if (stdio && (ports.length > 1 || first.local !== first.port)) {
          throw new InvalidArgumentError("--stdio takes one port, without a local one.");
        }
        // An empty host would listen on all addresses.
        if (address === "") throw new InvalidArgumentError("--address is empty.");
        const { forwardPorts, forwardStdio } =
          await import("../../client/sandboxes/port-tunnel.ts");
        await context.withClient(command, (client) =>
          stdio
            ? forwardStdio(context.io, client, { sandboxId: sandbox, port: first.port })
            : forwardPorts(context.io, client, { sandbox, ports, address }),
        );
      },
    );
}
