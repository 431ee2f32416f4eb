// What has happened in a run, and the shell script that repeats it in a lab.
import { dirname } from 'node:path'
import type { Row } from './application.js'
import { pulledName, RELEASE_FILE } from './project.js'
import type { CloneStep, CommandStep, ExitStep, Fault, FaultStep, PublishStep, WaitStep } from './steps.js'
import type { Command } from './terminal.js'

export type Line =
  | CloneStep
  | FaultStep
  | WaitStep
  | ExitStep
  | PublishStep
  | { readonly checkout: string; readonly path: string; readonly text: string | null }
  | { readonly stack: string; readonly row: Row }
  | CommandLine

export interface CommandLine {
  readonly stack: string
  readonly step: CommandStep
  command?: Command
}

const HEADER = `# Run this in an empty directory. It needs a lab with these hosts in one swarm, and any image with sh and grep
# under the tags of registry.example.com/app. "on HOST [USER] ARGS" stands for shoal with that host's socket, or that user's context.`

export class Transcript {
  readonly #lines: Line[] = []

  add<T extends Line>(line: T): T {
    this.#lines.push(line)
    return line
  }

  /** The commands of one stack, each as "$ shoal LINE" with its output, and "$ write TARGET" for a write. */
  textOf(stack: string): string {
    const own = this.#lines.filter((line) => 'stack' in line && line.stack === stack)
    return own
      .map((line) => {
        if ('publish' in line) return `$ publish ${line.publish}${line.platform ? ` for ${line.platform}` : ''}\n`
        if (!('step' in line)) return 'row' in line ? `$ write ${line.row.target}\n` : ''
        const { shoal, api, as, on = 'm1' } = line.step
        return `$ shoal ${shoal} # on ${on}${as ? ` as ${as}` : ''}${api ? ` with API ${api}` : ''}\n${line.command?.output ?? ''}`
      })
      .join('')
  }

  /** The files and commands, for a person to type. */
  script(): string {
    return [HEADER, ...this.#lines.map(shellText)].join('\n')
  }
}

const faultText = ({ name, seconds, victim }: Fault): string =>
  `${name} for ${seconds} s, at ${victim === 'leader' ? 'the leader' : 'one host'}`

/** A command that prints the text. Large files are a line and padding. */
function printing(text: string): string {
  const [first = ''] = text.split('\n')
  return text.length > 100_000
    ? `{ echo ${first}; head -c ${text.length} /dev/zero; }`
    : text
      ? `echo ${first}`
      : 'true'
}

function shellText(line: Line): string {
  if ('fault' in line) return `# fault: ${faultText(line.fault)}`
  if ('wait' in line) return `sleep ${line.wait}`
  if ('exit' in line) return `# end the one-off containers of ${line.exit}`
  if ('publish' in line)
    return `# push ${pulledName(line.stack)} for ${line.platform ?? 'amd64'}, with ${line.publish} in /app/${RELEASE_FILE}`
  if ('clone' in line) {
    const removals = (line.without ?? []).map((path) => ` && rm -rf ${line.to}${path.slice(1)}`)
    return `mkdir -p ${dirname(line.to)} && cp -r ${line.clone} ${line.to}${removals.join('')}`
  }
  if ('path' in line) {
    const path = line.checkout + line.path.slice(1)
    if (line.text === null) return `rm -rf ${path}`
    const write =
      line.path.endsWith('.yaml') || line.path.endsWith('Dockerfile')
        ? `cat >${path} <<'END'\n${line.text}END`
        : `${printing(line.text)} >${path}`
    return `mkdir -p ${dirname(path)} && ${write}`
  }
  if ('row' in line) {
    const { container, target, text } = line.row
    const isReplica = container.isTask && !container.task.oneOff
    const name = isReplica ? `${container.service}.${container.task.slot}` : container.name
    return `on ${isReplica ? 'm1' : container.host.name} exec ${name} sh -c '${printing(text)} >${target}'`
  }
  const { shoal, in: checkout, on = 'm1', as, api, background, writes, meanwhile, whileOff, whileIsolated } = line.step
  const args = shoal
    .replace(/POINT:(\d+):(\S+)/, `$(on ${on} volume points -q $2 | sed -n $1p)`)
    .replace(
      /(BACKUP|RETIRED):(\d+):(\S+)/,
      `$(on ${on} volume history --format '{{.ID}} {{.Kind}}' $3 | grep -i ' $1' | sed -n '$2s/ .*//p')`,
    )
  const event = meanwhile?.signal
    ? `SIG${meanwhile.signal}`
    : meanwhile?.fault
      ? faultText(meanwhile.fault)
      : meanwhile?.publish
        ? `the update to ${meanwhile.publish}`
        : `shoal ${meanwhile?.shoal}`
  const notes = [
    line.command && `status ${line.command.status}`,
    api && `with a client of API ${api}`,
    whileOff && `while ${whileOff} is down`,
    whileIsolated && `while ${whileIsolated} has no network`,
    line.command?.hangsIn && 'killed while the migration hangs',
    writes && 'while the tasks write',
    meanwhile && `before request ${meanwhile.request}: ${event}`,
  ].filter(Boolean)
  return `(cd ${checkout} && on ${on}${as ? ` ${as}` : ''} ${args})${background ? ' &' : ''}${notes.length > 0 ? ` # ${notes.join('; ')}` : ''}`
}
