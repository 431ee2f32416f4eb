// What a user knows about all stacks. It follows from commands and their output, and uses no code of the product.

import type { Checkout } from '../checkout.js'
import { isAbsolute, REPOSITORY } from '../project.js'
import type { Command } from '../terminal.js'
import { Contents } from './contents.js'
import { afterDeploy, afterRollback, releasesOf } from './deploy.js'
import { noteSchedule } from './images.js'
import { afterImport, mountedForm } from './imports.js'
import { keepOtherServices, noteStarts } from './parts.js'
import { mayBeBroken, type Release } from './release.js'
import { noteAttempt, promiseAfter } from './schema.js'
import { anyOf, StackModel } from './stack.js'

/**
 * The tolerance for the time of a restore point, in ms. Its printed time is rounded, and the snapshot takes a moment.
 */
const POINT_TOLERANCE_MS = 1500
/**
 * The most that a failover may lose, in ms. `shoal protect --standby` accepts the loss of two minutes of writes, before
 * a failure that lasts up to 90 s.
 */
const FAILOVER_LOSS_MS = 240_000

const flagValue = ({ args }: Command, flag: string): string | undefined => args.find((_, i) => args[i - 1] === flag)

export class Model {
  readonly stacks = new Map<string, StackModel>()

  stack(name: string): StackModel {
    if (!this.stacks.has(name)) this.stacks.set(name, new StackModel(name))
    return this.stacks.get(name)!
  }

  /** The stack that a service, a volume or a group is named after. */
  ownerOf(name: string): StackModel | undefined {
    const owners = [...this.stacks.values()].filter((stack) => `${name}_`.startsWith(`${stack.name}_`))
    return owners.sort((a, b) => b.name.length - a.name.length)[0]
  }

  /** Changes the expectations by what a command has promised, or may have done. */
  apply(command: Command): void {
    const { args, checkout, line } = command
    if (args.includes('--help')) return
    const named = args.slice(2).flatMap((arg) => this.ownerOf(arg) ?? [])
    const stack = named[0] ?? this.stack(flagValue(command, '-p') ?? checkout.project.name)
    const { adopted, data, services } = stack
    // Only an adoption of the same volume undoes an adoption.
    const replaced = adopted === null || args.includes(adopted) ? stack.replaced : null
    const form = mountedForm(stack)
    const releases = stack.releases.length
    stack.schemaPromise = promiseAfter(stack, command)
    stack.replaced = null
    stack.adopted = null
    stack.isConverted = false
    if (args[0] === 'deploy') afterDeploy(stack, command)
    else if (line.startsWith('stack rollback')) afterRollback(stack, command)
    else if (line.startsWith('stack rm')) afterRemoval(stack, command)
    else if (line.startsWith('stack quota set')) stack.hasQuota = true
    else if (line.startsWith('volume move')) stack.hasMovedVolume = true
    else if (/^service (update|rollback)/.test(line)) afterServiceUpdate(stack, command)
    else if (line.startsWith('compose up')) afterComposeUp(stack, command)
    else if (/^compose (stop|start|restart)/.test(line)) afterStopOrStart(stack, command)
    else if (line.startsWith('service start') && command.status === 0)
      for (const name of args.slice(2)) stack.stopped.delete(name.slice(stack.name.length + 1))
    else if (line.startsWith('volume restore')) this.#afterRestore(command)
    else if (line.startsWith('volume adopt')) afterAdoption(stack, command, replaced)
    else if (line.startsWith('volume failover')) afterFailover(stack, command.beganMs)
    else if (/^volume (rm|abandon)/.test(line))
      change(stack, command, stack.data.with(Contents.EMPTY, stack.filesOf(args.at(-1)!)))
    if (/--with-data|^volume restore.*--point/.test(line) && !args.includes('--dry-run'))
      afterPointRestore(stack, command, data)
    keepOtherServices(stack, command, services)
    noteStarts(stack, command, services)
    noteStillStopped(stack, command)
    noteAttempt(stack, command)
    afterImport(stack, command, { form, data })
    noteSchedule(stack, command, stack.releases.slice(releases))
  }

  /** Whether a bad release may be among those after the first `count`, with the cluster's files or the checkout's. */
  mayHaveDeployedBadRelease(stack: StackModel, count: number, checkout: Checkout): boolean {
    const data = stack.data.or(Contents.of(checkout.files()))
    return stack.releases.slice(count).some((release) => mayBeBroken(release, data))
  }

  /** A restore from a backup, or into another volume. The user does not know the backup's time exactly. */
  #afterRestore(command: Command): void {
    const volume = command.args.at(-1)!
    const into = flagValue(command, '--into') ?? flagValue(command, '--as')
    const [source, target] = [this.ownerOf(volume), this.ownerOf(into ?? volume)]
    if (!source || !target || (!into && command.args.includes('--point')) || isRefused(command)) return
    if (into && command.args.includes('--as') && into !== target.group && !target.volumes.has(into)) return
    if (command.status === 0) target.replaced = target.data
    const [from, to] = [source.volumes.get(volume), target.volumes.get(into ?? volume)]
    const earlier = source.dataBetween(0, Infinity)
    const restored = from && to ? earlier.moved(from, to, source.filesOf(volume)) : earlier
    target.data = target.data.or(restored, target.filesOf(into ?? volume))
    target.mayLackVersions = true
    if (!command.user) for (const name of [source.name, ...source.copiedFrom]) target.copiedFrom.add(name)
  }
}

/** Whether the command has failed before it began, by what it has printed. */
const isRefused = ({ status, isDisturbed, stdout }: Command): boolean => status === 1 && !isDisturbed && stdout === ''

/** Expects new data after a command that has succeeded, and allows it after any other. */
function change(stack: StackModel, { status, args }: Command, data: Contents): void {
  stack.data = status === 0 && !args.includes('--detach') ? data : stack.data.or(data)
}

function afterRemoval(stack: StackModel, command: Command): void {
  stack.services = command.status === 0 ? new Map() : anyOf(stack.services, new Map())
  stack.revisions.clear()
  stack.schemaPromises.clear()
  stack.rejected.clear()
  stack.updatedTo = null
  if (command.status === 0) stack.stopped.clear()
  if (command.args.includes('--volumes'))
    change(
      stack,
      command,
      stack.data.with(Contents.EMPTY, (path) => !isAbsolute(path)),
    )
}

function afterServiceUpdate(stack: StackModel, command: Command): void {
  const service = command.args.at(-1)!.slice(stack.name.length + 1)
  const before = stack.services.get(service)
  if (!before) return
  if (command.args[1] === 'rollback') {
    // The previous specification may be any earlier one, and may bring its files back.
    const earlier = stack.releases.filter((release) => release.service === service)
    stack.services = new Map([...stack.services, [service, [...new Set([...before, ...earlier])]]])
    allowEarlierFiles(stack)
    return
  }
  const tag = flagValue(command, '--image')?.slice(REPOSITORY.length + 1)
  const version = flagValue(command, '--env-add')?.replace('VERSION=', '')
  if (tag === undefined && version === undefined) return
  const update = (old: Release): Release => ({
    ...old,
    version: version ?? old.version,
    definition: { ...old.definition, ...(tag && { tag }) },
  })
  const after = before.map((release) => release && update(release))
  stack.releases.push(...after.filter((release) => release !== null))
  stack.services = new Map([...stack.services, [service, command.status === 0 ? after : [...before, ...after]]])
}

/** Allows each file that has come from a checkout to be an earlier one. Rows stay. */
function allowEarlierFiles(stack: StackModel): void {
  const { data } = stack
  const isRow = (path: string): boolean => data.texts(path).some((text) => text?.startsWith('row-'))
  stack.data = data.or(stack.dataBetween(0, Infinity), (path) => !isRow(path))
}

/** Updates the model after `compose up`. Only the containers of a project that has never been a stack have its data. */
function afterComposeUp(stack: StackModel, { checkout }: Command): void {
  if (stack.releases.length === 0) stack.composeReleases = releasesOf(checkout, [], Contents.EMPTY)
}

/** Updates the model after `compose stop` or `compose start`. Without names, the commands apply to all services. */
function afterStopOrStart(stack: StackModel, command: Command): void {
  if (!usesStack(command)) return
  const { args, status } = command
  for (const service of args.length > 2 ? args.slice(2) : stack.services.keys())
    if (args[1] === 'stop') stack.stopped.add(service)
    else if (status === 0) stack.stopped.delete(service)
}

/**
 * Notes which services must still be stopped. A service stays stopped through deploys and rollbacks, unless they remove
 * it (docs/reference/project-commands.md).
 */
function noteStillStopped({ stillStopped, services }: StackModel, command: Command): void {
  const { args, line, status, isDisturbed } = command
  if (isDisturbed || /^(compose (start|restart|up|run)|service (re)?start|stack rm)|--prune/.test(line))
    stillStopped.clear()
  else if (line.startsWith('compose stop') && status === 0 && usesStack(command))
    for (const name of args.length > 2 ? args.slice(2) : services.keys()) stillStopped.add(name)
  for (const name of stillStopped)
    if (!services.get(name)?.every((release) => release && !release.definition.kind)) stillStopped.delete(name)
}

/** Whether a command of Compose has said that it acts on the stack. */
export const usesStack = ({ stderr }: Command): boolean => stderr.includes('is deployed: using its stack')

function afterAdoption(stack: StackModel, command: Command, replaced: Contents | null): void {
  const volume = command.args.find((arg) => arg.startsWith(`${stack.name}_`))!
  const where = stack.filesOf(volume)
  const { data } = stack
  stack.mayLackVersions = true
  if (volume !== stack.group && !isRefused(command)) stack.hasLeftGroup = true
  if (replaced && !command.args.includes('--copy')) change(stack, command, data.with(replaced, where))
  // The copy of a member may be that of its whole group.
  else stack.data = data.or(stack.dataBetween(0, Infinity), (path) => !isAbsolute(path))
  if (command.status === 0) Object.assign(stack, { replaced: data, adopted: volume })
}

/** Updates the model after a standby has taken over, which loses the last writes. */
export function afterFailover(stack: StackModel, failedMs: number): void {
  stack.schemaPromise = 'nothing'
  stack.mayLackVersions = true
  stack.data = stack.data.or(
    stack.dataBetween(failedMs - FAILOVER_LOSS_MS, Infinity),
    (path) => !isAbsolute(path) || stack.imported !== null,
  )
}

/** The volumes return to the times that the command has printed, except for those that it warns of. */
function afterPointRestore(stack: StackModel, command: Command, before: Contents): void {
  const warned = [...stack.volumes.keys()].filter((name) =>
    new RegExp(`\\b${name}(?![\\w-])`).test(warningsOf(command)),
  )
  for (const [, volume = '', time = ''] of command.stdout.matchAll(/^Volume (\S+) returns to (\S+) /gm)) {
    const atMs = Date.parse(time)
    const point = stack.dataBetween(atMs - POINT_TOLERANCE_MS, atMs + POINT_TOLERANCE_MS)
    const where = stack.filesOf(volume)
    const isOpen = (path: string): boolean => command.status !== 0 || warned.some((name) => stack.filesOf(name)(path))
    const byRollback = stack.data
    stack.data = stack.data.with(point, where)
    stack.data = stack.data
      .or(before, (path) => where(path) && isOpen(path))
      .or(byRollback, (path) => where(path) && isOpen(path))
    // Without a rollback of the services, the paths that are no data follow the present release again.
    if (!command.args.includes('--with-data'))
      stack.data = stack.data.or(
        before,
        (path) => where(path) && !before.texts(path).some((text) => text?.startsWith('row-')),
      )
    stack.mayLackVersions = true
  }
}

const warningsOf = ({ stderr }: Command): string =>
  stderr
    .split('\n')
    .filter((line) => /warn/i.test(line))
    .join('\n')
