// What the commands for a sealed copy promise (docs/reference/copies.md).
import { RestorePointReason } from '#proto'
import type { Simulation } from '../../simulation.js'
import type { Row } from '../application.js'
import { taskContainers } from '../containers.js'
import type { Contents } from '../model/contents.js'
import { ROW, type StackModel } from '../model/stack.js'
import { isAbsolute, mountsOf } from '../project.js'
import { type Command, lastLines } from '../terminal.js'
import { Violation } from '../violation.js'
import { wasScaled } from './one-host.js'
import { eventually, RECOVERY_MS } from './settle.js'

const STACK_LABEL = 'com.docker.stack.namespace'

/** The name of a project's copy. No project's name begins with it. */
export const copyName = (stack: string): string => `copy-${stack.replace('_', '-')}`

/** Whether a command line acts on the copy of a project. */
export const isAboutCopy = (line: string): boolean => / copy-[a-z-]+( |$)/.test(line)

/** Lists everything that the managers and the nodes have of a copy. */
export function remainsOf(sim: Simulation, stack: string): string[] {
  const view = sim.view()
  const objects = (['service', 'network', 'secret', 'config', 'volume'] as const).flatMap((kind) =>
    view
      .list(kind)
      .flatMap(({ spec }) =>
        spec?.annotations?.labels[STACK_LABEL] === stack ? `${kind} ${spec.annotations.name}` : [],
      ),
  )
  const onNodes = view
    .list('node')
    .flatMap(({ description }) => [
      ...(description?.volumes ?? []).flatMap(({ name }) => (name.startsWith(`${stack}_`) ? `a copy of ${name}` : [])),
      ...(description?.restorePoints ?? [])
        .flatMap(({ points }) => points)
        .flatMap(({ reason }) => (reason === RestorePointReason.POINT_FOR_COPY ? 'a restore point' : [])),
    ])
  return [
    ...objects,
    ...onNodes,
    ...sim.containers().flatMap(({ service }) => (service.startsWith(`${stack}_`) ? `a container of ${service}` : [])),
    ...(view.get('projectRecord', stack) ? ['the record'] : []),
  ]
}

/** A command for a copy, with what production had before it and has written meanwhile. */
export interface CopyCommand {
  readonly command: Command
  readonly before: Contents
  readonly rows: readonly Row[]
}

/** Checks the copy once all operations have ended. The ordinary checks of production show that this is untouched. */
export async function checkCopy(
  sim: Simulation,
  stack: StackModel,
  run: CopyCommand,
  problems: () => Promise<string>,
): Promise<void> {
  const { line, status, output, isDisturbed } = run.command
  const name = copyName(stack.name)
  const fail = (text: string): Violation => new Violation('copy', `after shoal ${line}, ${text}`, stack.name)
  if (
    /TypeError|Cannot read prop|is not a function|undefined|\[object /.test(output) ||
    (!isDisturbed && /failed to copy|not removed yet/.test(output))
  )
    throw fail(`it has failed without a cause: ${lastLines(output)}`)
  const services = sim
    .view()
    .list('service')
    .filter((s) => s.spec?.annotations?.labels[STACK_LABEL] === name && !s.pendingDelete)
  for (const { spec } of services) {
    const isSealed = spec!.task!.networks.every(({ target }) => {
      const network = sim.view().get('network', target)?.spec
      return network?.internal && network.annotations?.labels[STACK_LABEL] === name
    })
    const isOwn = spec!.task!.container!.mounts.every(({ source }) => /^(stack\.shoal\/)?copy-|^$/.test(source))
    const asks = /"shoal\.(domain|backup|standby|failover|restore-points|schedule|address-job|dump)/.test(
      JSON.stringify(spec),
    )
    if (!isSealed || !isOwn || asks || spec!.endpoint?.ports.length)
      throw fail(`${spec!.annotations!.name} is not sealed`)
  }
  if (status === 0 && line.includes('--copy-of')) for (const text of wrongRows(sim, stack, run)) throw fail(text)
  if (status === 0 && line.includes('--copy-of'))
    for (const text of otherHostnames(sim, stack, run.command)) throw fail(text)
  if (services.length > 0 && !(status === 0 && line.startsWith('stack rm'))) return
  await eventually(sim, RECOVERY_MS, async () => {
    const [left] = remainsOf(sim, name)
    const isNoticed = left && !(status === 0 && line.startsWith('stack rm')) && (await problems()).includes(name)
    // A deploy that was killed before its request leaves what any deploy has created until then.
    const isOrdinary =
      isDisturbed && !sim.view().get('projectRecord', name) && /^(network|secret|config)/.test(left ?? '')
    return !left || isNoticed || isOrdinary ? undefined : fail(`${left} is left`)
  })
}

/**
 * Yields the services whose host name differs in the copy. A service with one replica has the host name of its source,
 * under which it may keep its data.
 */
function* otherHostnames(sim: Simulation, stack: StackModel, { checkout }: Command): Iterable<string> {
  for (const [service, releases] of stack.services) {
    const definitions = [checkout.project.services[service], ...releases.map((release) => release?.definition)]
    if (definitions.some((d) => !d || d.kind || d.replicas || d.more?.hostname)) continue
    const [source = [], copy = []] = [stack.name, copyName(stack.name)].map((name) =>
      taskContainers(sim, `${name}_${service}`).map(({ record }) => record.config.Hostname),
    )
    if (
      source.length === 1 &&
      copy.length === 1 &&
      source[0] &&
      !wasScaled(sim, stack, service) &&
      source[0] !== copy[0]
    )
      yield `${service} has the host name ${copy[0]}, and its source has ${source[0]}`
  }
}

/**
 * Yields the rows that are wrong in a copy. The copy must have each row from before the command, and of the later ones
 * exactly those up to some instant. Then it writes one.
 */
function* wrongRows(sim: Simulation, stack: StackModel, { command, before, rows }: CopyCommand): Iterable<string> {
  const has = new Map<Row, boolean>()
  const writes: (() => void)[] = []
  const deployed = stack.current.flatMap(({ service, definition }) => mountsOf(service, definition))
  for (const [service, definition] of Object.entries(command.checkout.project.services))
    for (const { files } of taskContainers(sim, `${copyName(stack.name)}_${service}`).slice(0, 1))
      for (const { source, target, isReadOnly } of mountsOf(service, definition)) {
        const isDirectory = target.startsWith('/data/') && !/\.\w+$/.test(target)
        const isData = isDirectory && !isReadOnly && !isAbsolute(source) && !source.includes(':')
        const isWritten = deployed.some((mount) => mount.source === source && !mount.isReadOnly)
        if (
          !isData ||
          !isWritten ||
          !stack.isCertain ||
          command.output.includes('starts empty, since no restore point')
        )
          continue
        const listed = files.list(target).filter((file) => file.startsWith(ROW))
        const known = (path: string): boolean => stack.data.or(before).texts(path).some(Boolean)
        const unknown = listed.find((file) => !known(`${source}/${file}`))
        if (unknown) yield `${service} has ${source}/${unknown}, which production has not`
        const lost = before
          .paths((path) => path.startsWith(`${source}/${ROW}`) && !before.texts(path).includes(null))
          .find((path) => !listed.includes(path.slice(source.length + 1)))
        if (lost && !command.isDisturbed) yield `${service} lacks ${lost}`
        for (const row of rows)
          if (row.path.startsWith(`${source}/${ROW}`)) has.set(row, listed.includes(row.path.slice(source.length + 1)))
        writes.push(() => files.write(`${target}/${ROW}copy-${sim.next('row')}`, `${ROW}copy`))
      }
  // Services share volumes, so the rows are written after all have been read.
  for (const write of writes) write()
  const ordered = rows.filter((row) => has.has(row))
  const later = ordered.find((row, i) => has.get(row) && ordered.slice(0, i).some((earlier) => !has.get(earlier)))
  if (later) yield `the copy has ${later.path}, and lacks an earlier row`
}
