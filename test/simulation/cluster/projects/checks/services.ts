// Compares a stack's containers with the model: each acknowledged write is there, and all else is that of the revision.
import type { Container } from '../../model/container.js'
import type { Simulation } from '../../simulation.js'
import { taskContainers, versionOf } from '../containers.js'
import { JobRuns, releaseOf } from '../migrations.js'
import { Contents } from '../model/contents.js'
import { compareFiles, mayBeBroken, type Release } from '../model/release.js'
import { ROW, type StackModel } from '../model/stack.js'
import { hasTag } from '../project.js'
import { Violation } from '../violation.js'

/** The violations of the services that do not run although they should. */
export function* stoppedServices(
  sim: Simulation,
  stack: StackModel,
  { excusesBroken = true } = {},
): Iterable<Violation> {
  for (const [service, releases] of stack.services) {
    const name = `${stack.name}_${service}`
    if (stack.unstarted.has(service)) continue
    const isExcused = releases.some((r) => !r || r.definition.kind || (excusesBroken && mayBeBroken(r, stack.data)))
    // A deploy without a rollback has left it on the host's path, and other services on the volume.
    const awaitsImport = stack.mayBeBroken && new Set(stack.current.map((r) => r.settings.imported.length)).size > 1
    const awaitsMigration = stack.isStoppedForCopy && sim.state(JobRuns).hangsIn(stack.name) === 'production'
    if (
      !isExcused &&
      !(excusesBroken && (awaitsImport || awaitsMigration)) &&
      !stack.stopped.has(service) &&
      taskContainers(sim, name).length === 0
    )
      yield new Violation('running', `${name} has no running task`, stack.name)
  }
}

/** The violations of the running tasks. */
export function* wrongTasks(sim: Simulation, stack: StackModel): Iterable<Violation> {
  for (const service of new Set([...stack.services.keys(), ...stack.releases.map((release) => release.service)])) {
    const releases = (stack.services.get(service) ?? []).filter((release) => release !== null)
    for (const container of taskContainers(sim, `${stack.name}_${service}`)) {
      if (releases.length === 0) yield new Violation('revision', `${container.service} still runs`, stack.name)
      else yield* releases.map((r) => [...differences(stack, r, container)]).sort((a, b) => a.length - b.length)[0]!
    }
  }
}

/** How a container differs from a release. Lost writes come first. */
export function* differences(stack: StackModel, release: Release, container: Container): Iterable<Violation> {
  const name = `${stack.name}_${release.service} on ${container.host.name}`
  const { tag = '1' } = release.definition
  const wrong = compareFiles(release, stack.data, container.files).filter((file) => !file.expected.includes(file.found))
  const isLost = ({ expected }: (typeof wrong)[number]): boolean => expected.every((text) => text?.startsWith(ROW))
  for (const file of [...wrong.filter(isLost), ...wrong.filter((other) => !isLost(other))]) {
    const [found, ...expected] = [file.found, ...file.expected].map((text) =>
      text === null ? 'nothing' : JSON.stringify(text),
    )
    const message = `${name} has ${found} in ${file.target} (${file.path}), and should have ${expected.join(' or ')}`
    yield new Violation(isLost(file) ? 'writes' : 'files', message, stack.name)
  }
  const image = container.files.read('/VERSION')
  const { images } = release
  if (images.length > 0 && !images.includes(releaseOf(container)))
    yield new Violation(
      'image',
      `${name} has the release ${releaseOf(container)}, not ${images.join(' or ')}`,
      stack.name,
    )
  if (hasTag(release.definition) && image !== tag)
    yield new Violation('revision', `${name} has the image ${image}, not ${tag}`, stack.name)
  if (versionOf(container) !== release.version)
    yield new Violation('revision', `${name} has VERSION=${versionOf(container)}, not ${release.version}`, stack.name)
}

/** Reduces the open results to what the tasks have. From then on, they have to keep that. */
export function observeData(sim: Simulation, stack: StackModel): void {
  for (const release of stack.current)
    for (const container of taskContainers(sim, `${stack.name}_${release.service}`)) {
      const possible = stack.services.get(release.service)!
      const matching = possible.filter(
        (r) => r && (possible.length === 1 || [...differences(stack, r, container)].length === 0),
      )
      // Only what every possible release has in a volume is known to be there.
      const [first = [], ...others] = matching.map((r) =>
        compareFiles(r!, stack.data, container.files).filter((f) => f.isData),
      )
      const seen = new Map(
        first
          .filter(({ path }) => others.every((files) => files.some((f) => f.path === path)))
          .map((f) => [f.path, f.found]),
      )
      stack.data = stack.data.with(Contents.of(seen), (path) => seen.has(path))
    }
}
