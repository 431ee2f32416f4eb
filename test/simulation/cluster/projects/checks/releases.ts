// Checks that the jobs, the servers and the schema of a project belong to one release, and which jobs a command runs.
import type { Simulation } from '../../simulation.js'
import { ImageReleases, oneOffContainers, taskContainers } from '../containers.js'
import { JobRuns, releaseOf } from '../migrations.js'
import { imagesOf, isNewer, keepsImages, kindOf, UNFINISHED } from '../model/images.js'
import { selectedServices } from '../model/parts.js'
import type { Release } from '../model/release.js'
import { restoresGroup, rollbackTarget } from '../model/schema.js'
import { OWN_VOLUME, type StackModel } from '../model/stack.js'
import { isMigration, SCHEMA_FILE } from '../project.js'
import type { Command } from '../terminal.js'
import { Violation } from '../violation.js'
import type { Spec } from './specifications.js'

/** Checks the release of each service's shared image. From then on, a service has to keep the one that it has shown. */
export function checkImages(sim: Simulation, stack: StackModel, specs: ReadonlyMap<string, Spec>): void {
  for (const [service, spec] of specs) {
    const found = sim.state(ImageReleases).of(spec.TaskTemplate.ContainerSpec.Image)
    const releases = stack.current.filter((release) => release.service === service)
    const expected = imagesOf(releases)
    if (found === undefined || releases.length === 0 || releases.some(({ images }) => images.length === 0)) continue
    if (!expected.includes(found)) {
      const name = `the ${releases[0]!.definition.kind ?? 'service'} ${stack.name}_${service}`
      throw new Violation('image', `${name} has the release ${found}, not ${expected.join(' or ')}`, stack.name)
    }
    if (stack.services.get(service)!.length === 1 && !sim.state(JobRuns).hangsIn(stack.name))
      releases[0]!.images = [found]
  }
}

/** Compares the releases of the migration job, of the running servers and of their schema. */
export function checkOneRelease(sim: Simulation, stack: StackModel, specs: ReadonlyMap<string, Spec>): void {
  const job = stack.current.find(({ definition }) => isMigration(definition))?.service ?? ''
  const image = specs.get(job)?.TaskTemplate.ContainerSpec.Image
  const release = image && sim.state(ImageReleases).of(image)
  const containers = stack.current
    .filter(({ definition }) => definition.schema && !definition.kind)
    .flatMap(({ service }) => taskContainers(sim, `${stack.name}_${service}`))
  const servers = [...new Set(containers.map(releaseOf))]
  const schema = containers[0]?.files.read(SCHEMA_FILE) ?? 'none'
  // Without a migration in the project, nothing gives the data the schema of the servers.
  if (!release || servers.length === 0 || !stack.isCertain || sim.state(JobRuns).hangsIn(stack.name) === 'production')
    stack.schemaPromise = 'nothing'
  else if (release === schema && servers.every((server) => server === schema)) stack.schemaPromise = 'one release'
  else if (!keepsPromise(stack, { job: release, servers, schema })) {
    const found = `the job has ${release}, the servers have ${servers.join(' and ')}, and the schema is ${schema}`
    throw new Violation('one-release', `in ${stack.name} ${found} (expected: ${stack.schemaPromise})`, stack.name)
  }
}

function keepsPromise(
  { schemaPromise }: StackModel,
  { job, servers, schema }: { readonly job: string; readonly servers: readonly string[]; readonly schema: string },
): boolean {
  if (schemaPromise === 'job with data')
    return schema.endsWith(UNFINISHED) ? schema !== job + UNFINISHED || kindOf(job) === 'hangs' : job === schema
  if (schemaPromise === 'migrated') return !servers.includes(job) || isNewer(schema, job)
  return schemaPromise === 'nothing'
}

/** Begins to watch a stack's jobs. Returns the check of a command, for the time when its operations have ended. */
export function watchJobs(sim: Simulation, stack: StackModel): (command: Command) => void {
  const { all } = sim.state(JobRuns)
  const [count, before, releases] = [all.length, stack.current, stack.releases.length]
  // A deployment that still waits for a migration may run further jobs at any time.
  const wasSettled = stack.isCertain && !sim.state(JobRuns).hangsIn(stack.name)
  return (command) => {
    for (const { container, release, schema } of all.slice(count).filter((run) => run.stack === stack.name)) {
      if (!container.isTask) continue
      const service = container.service.slice(stack.name.length + 1)
      const own = (other: Release): boolean => other.service === service
      const [earlier, added] = [before.filter(own), stack.releases.slice(releases).filter(own)]
      const isOlder = schema !== null && isNewer(schema, release)
      if (isOlder) stack.schemaPromise = 'nothing'
      if (!wasSettled || command.isDisturbed || [...earlier, ...added][0]?.definition.kind !== 'job') continue
      const fail = (what: string): Violation =>
        new Violation('jobs', `shoal ${command.line} has run ${container.service}${what}`, stack.name)
      if (command.line.startsWith('stack rollback')) throw fail(', although a rollback runs no job')
      const isNamed = command.args.some((arg) => arg === service || arg === container.service)
      const isSelected = command.args[0] === 'deploy' && selectedServices(command).includes(service)
      if (earlier[0]?.definition.profile && !isNamed && !isSelected) throw fail(', whose profile is not active')
      // A user may ask for an older release, by an older checkout or by a tag that has moved back.
      const isAskedFor =
        imagesOf(earlier).includes(release) ||
        command.args[0] === 'service' ||
        added.some((r) => r.images.includes(release) && (r.definition.image === 'built' || !keepsImages(command, r))) ||
        earlier.length === 0
      if (isOlder && !isAskedFor) throw fail(` with the release ${release} on the newer schema ${schema}`)
    }
  }
}

/** An attempt that has changed nothing does not move the default revision of a rollback. `attemptedOn` is from before the command. */
export function checkRollbackTarget(stack: StackModel, command: Command, attemptedOn: number | null): void {
  const { line, status } = command
  if (attemptedOn === null || status !== 0 || !line.startsWith('stack rollback') || !line.endsWith(stack.name)) return
  const target = rollbackTarget(stack, command) ?? 0
  const hasEarlier = stack.history.some(({ Revision, Outcome }) => Revision < attemptedOn && Outcome === 'succeeded')
  if (hasEarlier && target >= attemptedOn) {
    const message = `shoal ${line} returns to revision ${target}, which the stack has had since an attempt that was undone`
    throw new Violation('rollback', message, stack.name)
  }
}

/** A rollback with data stops the one-off containers that write to the data. Later writes would go to the former data. */
export function checkOneOffsStopped(sim: Simulation, stack: StackModel, command: Command): void {
  const { line, status, stderr } = command
  if (status !== 0 || !line.startsWith('stack rollback') || /--detach|--dry-run/.test(line)) return
  const isRestored = (volume: string): boolean =>
    stack.volumes.has(volume) && stack.volumes.get(volume) !== OWN_VOLUME && !stderr.includes(volume)
  const writer = oneOffContainers(sim, stack.name).find(
    ({ isTask, record }) => isTask && record.mounts.some(({ source, rw }) => rw && isRestored(source)),
  )
  if (writer && restoresGroup(stack, command) && !stack.hasLeftGroup)
    throw new Violation('writers', `a one-off container of ${writer.service} has run through shoal ${line}`, stack.name)
}
