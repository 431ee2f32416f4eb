// What the commands of Compose promise for a project that is deployed (docs/reference/project-commands.md).
import type { Container } from '../../model/container.js'
import type { Simulation } from '../../simulation.js'
import type { Checkout } from '../checkout.js'
import { composeContainers, oneOffContainers, taskContainers } from '../containers.js'
import { usesStack } from '../model/model.js'
import { ROW, type StackModel } from '../model/stack.js'
import { mountsOf } from '../project.js'
import { type Command, lastLines } from '../terminal.js'
import { Violation } from '../violation.js'

/** The service in a profile that is never deployed. */
export const TOOL = 'tool'

/** The running containers before a command: the tasks of each server, and those of `compose up`. */
export interface Running {
  readonly tasks: ReadonlyMap<string, readonly Container[]>
  readonly standalone: readonly Container[]
}

/**
 * Notes what runs before a command of Compose. Returns null for another command, and unless the stack's services are
 * known and work.
 */
export function watchCompose(sim: Simulation, stack: StackModel, line: string): Running | null {
  const servers = stack.current.filter(({ definition }) => !definition.kind).map(({ service }) => service)
  if (!/^compose (?!.*--help)/.test(line) || !stack.isCertain || stack.mayBeBroken || servers.length === 0) return null
  return {
    tasks: new Map(servers.map((service) => [service, taskContainers(sim, `${stack.name}_${service}`)])),
    standalone: composeContainers(sim, stack.name),
  }
}

export function checkCompose(sim: Simulation, stack: StackModel, command: Command, before: Running): void {
  const { line, args, status, stdout, stderr, output, checkout, host } = command
  const fail = (what: string): Violation =>
    new Violation('compose', `shoal ${line} ${what}: ${lastLines(output)}`, stack.name)
  if (command.isDisturbed || stderr.includes('is also deployed as a stack')) return
  if (composeContainers(sim, stack.name).some((container) => !before.standalone.includes(container)))
    throw fail('has started a second copy')
  const [, verb = '', ...rest] = args
  if (verb === 'run' && usesStack(command)) return
  if (host.startsWith('w') || !['ps', 'stop', 'start', 'restart'].includes(verb)) {
    if (status !== 1 || !stderr.includes('is deployed as a stack')) throw fail('is not refused')
    return
  }
  if (!usesStack(command)) throw fail('does not say that it acts on the stack')
  // An admin may have deployed what a deployer has no grant for.
  if (status === 1 && command.user && stderr.includes('is not granted')) return
  if (status !== 0) throw fail('has failed')
  const named = verb === 'ps' || rest.length === 0 ? Object.keys(checkout.project.services) : rest
  for (const [service, old] of [...before.tasks].filter(([name]) => named.includes(name))) {
    const now = taskContainers(sim, `${stack.name}_${service}`)
    if (verb === 'stop' && now.length > 0) throw fail(`has left ${service} running`)
    if (verb.endsWith('start') && now.length === 0) throw fail(`has not started ${service}`)
    if (verb === 'restart' && now.every((task) => old.includes(task))) throw fail(`has not restarted ${service}`)
    const listed = stdout.split('\n').filter((row) => row.includes(`"Service":"${service}"`))
    const isSteady = old.length === now.length && old.every((task) => now.includes(task))
    if (verb === 'ps' && isSteady && listed.length > 0 !== now.length > 0)
      throw fail(`lists ${listed.length} containers of ${service}, which has ${now.length}`)
  }
}

/** A tool sees each acknowledged write in the directories that it mounts. */
export function checkToolData(sim: Simulation, stack: StackModel, { project }: Checkout): void {
  for (const { service, files } of oneOffContainers(sim, stack.name)) {
    if (!service.startsWith(`${stack.name}_${TOOL}-run-`)) continue
    for (const { source, target } of mountsOf(TOOL, project.services[TOOL] ?? {}))
      for (const path of stack.data.paths((other) => other.startsWith(`${source}/${ROW}`))) {
        const found = files.read(target + path.slice(source.length))
        if (found === null && !stack.data.texts(path).includes(null))
          throw new Violation('writes', `the container of ${TOOL} lacks ${path}`, stack.name)
      }
  }
}
