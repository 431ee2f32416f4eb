// What a command's exit status and output promise at the moment when it ends.
import type { Simulation } from '../../simulation.js'
import { taskContainers } from '../containers.js'
import { JobRuns } from '../migrations.js'
import type { Release } from '../model/release.js'
import type { StackModel } from '../model/stack.js'
import { type Command, lastLines } from '../terminal.js'
import { Violation } from '../violation.js'
import { requiredCommand } from './remedies.js'
import { stoppedServices } from './services.js'

/** The commands that wait for tasks. */
const WAITING = /^(deploy|stack rollback|service (restart|update|scale))\b(?!.*--(detach|dry-run))/

/** Whether a rollback has failed for a revision's files, which a restore or a failover may have taken away. */
export const isByLostVersion = ({ mayLackVersions }: StackModel, { line, output }: Command): boolean =>
  mayLackVersions && line.startsWith('stack rollback') && output.includes('does not have that version')

/** A success means that the services run. Only a bad release or a disturbance may make a command fail once it has begun. */
export function checkResult(sim: Simulation, stack: StackModel, command: Command, hadBadRelease: boolean): void {
  const { line, status, output, isDisturbed } = command
  if (/TypeError|RangeError|Cannot read prop|is not a function|undefined|\[object /.test(output))
    throw new Violation('no-crash', `shoal ${line}: ${lastLines(output)}`, stack.name)
  if (!WAITING.test(line) || isDisturbed) return
  const [stopped] = stoppedServices(sim, stack)
  if (status === 0 && stopped && stack.isCertain && !line.startsWith('service'))
    throw new Violation('result', `shoal ${line} has succeeded, but ${stopped.message}`, stack.name)
  const hasBegun =
    /^ ?Service \S+ +(?!Buil| )|overall progress/m.test(output) ||
    (line.startsWith('service restart') && stack.isCertain)
  // While no service has mounted two volumes, the user may have moved one away from the other.
  const isByMove =
    (stack.hasMovedVolume && output.includes('bring them together with')) || requiredCommand(command) !== null
  const isByQuota = stack.hasQuota && Boolean(command.user) && output.includes('is above its quota of volumes')
  if (status !== 0 && hasBegun && !hadBadRelease && !isByMove && !isByLostVersion(stack, command) && !isByQuota)
    throw new Violation('result', `shoal ${line} has failed without a cause: ${lastLines(output)}`, stack.name)
}

/** The tasks of a stack, and everything that the user has given its services. */
export interface Snapshot {
  readonly tasks: string
  readonly inputs: string
  /** The service of each run of a job that runs once. */
  readonly jobRuns: readonly string[]
}

export function snapshot(sim: Simulation, stack: StackModel): Snapshot {
  const inputsOf = ({ files, ...others }: Release): unknown[] => [
    others,
    files
      .paths()
      .sort()
      .map((path) => [path, files.texts(path)]),
  ]
  const releases = stack.current.sort((a, b) => a.service.localeCompare(b.service))
  // The tasks of an address job end by themselves.
  const containers = releases
    .filter(({ definition }) => definition.kind !== 'address job')
    .flatMap(({ service }) => taskContainers(sim, `${stack.name}_${service}`))
  return {
    tasks: containers
      .map((c) => `${c.service}.${c.task.id}`)
      .sort()
      .join(' '),
    inputs: JSON.stringify(releases.map(inputsOf)),
    jobRuns: sim
      .state(JobRuns)
      .all.flatMap(({ container: { service } }) =>
        releases.some((r) => r.definition.kind === 'job' && service === `${stack.name}_${r.service}`) ? service : [],
      ),
  }
}

/** A deploy of the project that has just been deployed restarts nothing (docs/manual/deploy.md, "Update"). */
export function checkRepeatedDeploy({ line, host, checkout }: Command, before: Snapshot, after: Snapshot): void {
  const ended = before.tasks.split(' ').filter((task) => !after.tasks.includes(task))
  const replaced = [...ended, ...after.jobRuns.slice(before.jobRuns.length)]
  if (before.inputs !== after.inputs || replaced.length === 0) return
  const services = new Set(replaced.map((task) => task.split('.')[0]))
  const message = `shoal ${line} on ${host} has restarted ${[...services].join(', ')}, although nothing has changed`
  throw new Violation('unchanged', message, checkout.project.name)
}

/**
 * Checks that `volume files --point` and `volume files` list rows that the volume has had. The present data has all
 * acknowledged ones.
 */
export function checkListing(stack: StackModel, { line, args, status, stdout }: Command): void {
  const source = stack.volumes.get(args.at(-1)!)
  if (!line.startsWith('volume files -q') || status !== 0 || source === undefined) return
  const isPresent = !/--(point|retired|from)/.test(line)
  const data = isPresent ? stack.data : stack.dataBetween(0, Infinity)
  const listed = stdout.split('\n').filter((name) => name.startsWith('row-'))
  const expected = data.paths((path) => path.startsWith(`${source}/row-`))
  const unknown = listed.find((name) => !expected.includes(`${source}/${name}`))
  const lost = expected.find(
    (path) => !data.texts(path).includes(null) && !listed.includes(path.slice(source.length + 1)),
  )
  if (unknown)
    throw new Violation('files', `shoal ${line} lists ${unknown}, which ${source} should not have`, stack.name)
  if (lost) throw new Violation('writes', `shoal ${line} does not list ${lost}`, stack.name)
}
