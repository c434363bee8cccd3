/** `completion`: prints the script with which a shell completes command lines of this program. */
import { Argument, type Command } from "commander";
import type { CliIo } from "../../client/api/io.ts";
import { toLines } from "../../client/api/plain-text.ts";

/** First word of the command that the scripts call; the words typed so far follow. */
export const COMPLETE = "__complete";

const BASH = `# Completion of templatecenter for bash 4.2 or newer.
_templatecenter() {
  local program=\${COMP_WORDS[0]} line
  local -a words=("\${COMP_WORDS[@]:1:COMP_CWORD}") call
  COMPREPLY=()
  if [[ -n \${BASH_ALIASES[$program]-} ]]; then
    eval "call=(\${BASH_ALIASES[$program]})"
  else
    call=("\${program/#\\~/$HOME}")
  fi
  while IFS= read -r line; do
    if [[ $line == :files ]]; then
      compopt -o default
      return
    fi
    COMPREPLY+=("\${line%%$'\\t'*}")
  done < <("\${call[@]}" ${COMPLETE} "\${words[@]}" 2>/dev/null)
}
complete -F _templatecenter templatecenter
`;

const ZSH = `#compdef templatecenter
# Completion of templatecenter for zsh 5 or newer.
_templatecenter() {
  local line
  local -a found call typed
  call=(\${(z)\${aliases[$words[1]]:-$words[1]}})
  typed=("\${(@Q)words[2,CURRENT]}")
  while IFS= read -r line; do
    if [[ $line == :files ]]; then
      _files
      return
    fi
    found+=("\${\${line%%$'\\t'*}//:/\\\\:}:\${line#*$'\\t'}")
  done < <("\${(@Q)call}" ${COMPLETE} "\${typed[@]}" 2>/dev/null)
  _describe templatecenter found
}
if [[ $funcstack[1] == _templatecenter ]]; then
  _templatecenter "$@"
else
  compdef _templatecenter templatecenter
fi
`;

const FISH = `# Completion of templatecenter for fish 3 or newer.
function __templatecenter_complete
    set -l typed (commandline -opc)
    set -l current (commandline -ct)
    set -l program $typed[1]
    set -e typed[1]
    for line in ($program ${COMPLETE} $typed "$current" 2>/dev/null)
        if test "$line" = :files
            __fish_complete_path "$current"
        else
            printf '%s\\n' $line
        end
    end
end
complete -c templatecenter -f -a '(__templatecenter_complete)'
`;

const SCRIPTS: Readonly<Record<string, string>> = { bash: BASH, zsh: ZSH, fish: FISH };

const HELP = `
To install it for yourself:
  bash  templatecenter completion bash > ~/.local/share/bash-completion/completions/templatecenter
        (with the package bash-completion; without it, add to ~/.bashrc:
        source <(templatecenter completion bash))
  zsh   add to ~/.zshrc, after compinit: source <(templatecenter completion zsh)
  fish  templatecenter completion fish > ~/.config/fish/completions/templatecenter.fish

For all users, as root:
  bash  templatecenter completion bash > /usr/share/bash-completion/completions/templatecenter
  zsh   templatecenter completion zsh > /usr/local/share/zsh/site-functions/_templatecenter
  fish  templatecenter completion fish > /etc/fish/completions/templatecenter.fish
`;

export function registerCompletion(program: Command, io: CliIo): void {
  program
    .command("completion")
    .description("print a script that lets a shell complete commands, flags, ids and names")
    .addArgument(new Argument("<shell>", "the shell").choices(Object.keys(SCRIPTS)))
    .addHelpText("after", HELP)
    .action((shell: string) => io.out(toLines(SCRIPTS[shell] ?? "")));
}
