// What `shoal deploy` and `stack rollback` promise (docs/reference/projects.md and stacks.md).

import type { Checkout } from '../checkout.js'
import { isRelative, isWithin, mountsOf } from '../project.js'
import type { Command } from '../terminal.js'
import { Contents } from './contents.js'
import { deployedImages, imagesOf } from './images.js'
import { inactiveServices, namedServices, selectedServices } from './parts.js'
import { deployParts, returnChangedParts, returnParts, returnReplacedParts } from './path-parts.js'
import { hasFailed, isData, mayBeBroken, type Release, type Settings, volumePathOf } from './release.js'
import { isUndone, restoresGroup, rollbackTarget } from './schema.js'
import { anyOf, isWritten, markedAsData, type Revision, type Services, type StackModel } from './stack.js'

const matches = (text: string, pattern: RegExp): string[] => [...text.matchAll(pattern)].map((match) => match[1]!)
const valuesOf = ({ args }: Command, flag: string): string[] => args.filter((_, i) => args[i - 1] === flag)

/** The releases that a checkout describes. */
export function releasesOf(
  checkout: Checkout,
  volumePaths: readonly string[],
  files: Contents,
  settings: Settings = checkout.protection(),
): Release[] {
  const { labels: protection, domains } = settings
  return Object.entries(checkout.project.services).map(([service, definition]) => {
    const version = definition.env ? checkout.version : ''
    const domain = domains[service] ?? ''
    return { service, definition, version, images: [], domain, protection, settings, files, volumePaths }
  })
}

/** The settings that a deploy may apply. If the checkout lacks compose.shoal.yaml, they are those of the last deploy. */
function settingsOf(stack: StackModel, command: Command): Settings[] {
  const own = command.checkout.protection()
  if (
    command.checkout.has('./compose.shoal.yaml') ||
    valuesOf(command, '--allow-missing').includes('compose.shoal.yaml')
  )
    return [own]
  // Without services, the record stays only as long as the data.
  const isKnown = stack.isCertain && stack.current.length > 0
  const all = isKnown ? stack.current.map((r) => r.settings) : [own, ...stack.releases.map((r) => r.settings)]
  return [...new Map(all.map((settings) => [JSON.stringify(settings), settings])).values()]
}

/** Whether the leader has the deployment, and nothing but the command's own end has disturbed it. */
const isAccepted = ({ args, status, isDisturbed, output }: Command): boolean =>
  status === 0
    ? !isDisturbed || !args.includes('--detach')
    : status === KILLED && /^ ?(Service \S+ +(?!Buil| )|Stopping the|Converting)/m.test(output)

const KILLED = 137
const isPlaceholder = (path: string): boolean => /\/(\.gitkeep|README)$/.test(path)

/** Whether a directory of the checkout counts as missing, given the files that were sent of it. */
function isAbsent(
  command: Command,
  path: string,
  local: readonly string[],
  sent: readonly string[],
): 'yes' | 'no' | 'maybe' {
  if (valuesOf(command, '--allow-missing').includes(path)) return 'no'
  const [own, before] = [local, sent].map((files) => files.filter((file) => !isPlaceholder(file)))
  if (own!.length === 0 && before!.length > 0) return 'yes'
  // The model does not know the sizes.
  const isNamed = command.stdout.includes(`Keep ${path} as it was deployed, since it has lost most`)
  return isNamed && own!.length < before!.length ? 'maybe' : 'no'
}

export function afterDeploy(stack: StackModel, command: Command): void {
  const { args, checkout, status, stdout, stderr } = command
  // Nothing is sent before the plan is printed. A project without mounts has none.
  const selected = selectedServices(command)
  const isPartial = namedServices(command).length > 0
  const hasMounts = selected.map((name) => checkout.project.services[name]!).some((s) => s.mounts?.length || s.schema)
  if (args.includes('--dry-run') || (hasMounts && !/^Mount /m.test(stdout))) return
  stack.isStoppedForCopy ||= /^(Convert |Data \/\S+: stop )/m.test(stdout)
  const members = stack.volumes.size
  noteVolumes(stack, command)
  stack.hasNewMember = members > 0 && stack.volumes.size > members
  const volumePaths = matches(stdout, /^Data (\.\/\S+): /gm)
  const local = Contents.of(checkout.files())
  const files = withMissingPaths(stack, command, local)
  const releases = settingsOf(stack, command)
    .flatMap((settings) => releasesOf(checkout, volumePaths, files, settings))
    .filter(({ service }) => selected.includes(service))
    .map((release) => ({ ...release, images: deployedImages(stack, command, release) }))
  const orphans = [...stack.services].filter(
    ([name]) => !args.includes('--prune') || inactiveServices(command).includes(name),
  )
  const services: Services = new Map([
    ...orphans,
    ...releases.map(({ service }) => [service, releases.filter((r) => r.service === service)] as const),
  ])
  const whole = volumePaths.reduce(
    (all, path) => deployPath(all, { stack, command, local, volumePaths, path }),
    stack.data,
  )
  const data = deployParts(whole, { stack, command, local, volumePaths, releases })
  const mounted = stack.current.flatMap((release) => release.volumePaths)
  const isNew = (path: string): boolean => volumePathOf(path, mounted) === undefined
  const before = stack.data
  const stable = revisionOf(stack, stack.history.findLast(({ Outcome }) => Outcome === 'succeeded')?.Revision)
  stack.releases.push(...releases)
  if (isPartial && args.includes('--pull')) stack.pulledByName.add(stack.published)
  // Large versions and large replaced data are not kept for later rollbacks.
  if (args.includes('--replace') || /^Data .* copy [\d.]+ ?MB/m.test(stdout)) stack.mayLackVersions = true

  // A command that does not wait for a good release has the result of one that does.
  const mayFail =
    stack.mayBeBroken || stack.hasMovedVolume || releases.some((r) => mayBeBroken(r, data.or(before).or(local)))
  if (isUndone(command) || command.hangsIn === 'rehearsal') {
    stack.data = before.or(data, isNew)
    return
  }
  if (isAccepted(command) && (!mayFail || (status === 0 && !args.includes('--detach')))) {
    Object.assign(
      stack,
      { services, data, composeReleases: [] },
      !isPartial && { hasLeftGroup: false, isConverted: true },
    )
    if (valuesOf(command, '--replace').some((path) => volumePaths.includes(path))) stack.replaced = before
  } else if (/the deploy failed and was rolled back|its services were rolled back/.test(stderr) && stable) {
    const jobs = jobsWithData(stack, anyOf(stack.services, services), stable)
    // A backup from meanwhile has the files of the failed deploy.
    if (command.isDisturbed) stack.record(command.beganMs, before.or(data))
    const [present, wasGood] = [stack.services, !stack.mayBeBroken]
    stack.data = before.or(data, isNew)
    returnTo(stack, stable, jobs)
    // A revision that has failed only for its files has stable services, and a rollback returns to those.
    if (wasGood && stack.history.at(-1)?.Outcome === 'failed')
      Object.assign(stack, {
        services: anyOf(stack.services, present),
        data: stack.data.or(before),
        promisedSpecs: new Map(),
      })
    // Only a path that the verdict names may have other files than before.
    const named = matches(stderr, /(\.\/\S+) (?:keeps the (?:new files|files of the failed)|has not got)/g)
    stack.data = stack.data.or(before.or(data), (file) => named.includes(volumePathOf(file, volumePaths) ?? ''))
  } else if (status === 1 && !command.isDisturbed && !/^ ?(Service|Container) /m.test(stdout + stderr)) {
    stack.data = before.or(data, isNew)
  } else {
    const unchanged = stack.services
    if (stable) returnTo(stack, stable, jobsWithData(stack, unchanged, stable))
    stack.services = anyOf(stack.services, unchanged, services, ...(stable ? [] : [new Map()]))
    stack.data = Contents.anyOf([stack.data, before, data])
    stack.promisedSpecs = new Map()
  }
  if (!stderr.includes('the deploy failed and was rolled back'))
    for (const path of valuesOf(command, '--replace')) stack.replacedPaths.set(path, before)
  if (isPartial) stack.data = stack.data.with(before, (file) => volumePathOf(file, volumePaths) === undefined)
  // A write may have come before the new files, and has then kept them out.
  if (command.rows > 0)
    stack.data = stack.data.or(before, (path) => !valuesOf(command, '--replace').some((p) => isWithin(path, p)))
}

/** Reads the names of the volumes from the plan. */
function noteVolumes(stack: StackModel, { stdout, checkout }: Command): void {
  const volumePaths = matches(stdout, /^Data (\.\/\S+): /gm)
  for (const [, service = '', target, volume = ''] of stdout.matchAll(/^Mount (\S+) \S*:(\/\S+) {2}volume (\S+) /gm)) {
    const mount = mountsOf(service, checkout.project.services[service] ?? {}).find((m) => m.target === target)
    // The plan adds mounts for the data inside a read-only path.
    if (mount) stack.volumes.set(volume, volumePathOf(mount.source, volumePaths) ?? mount.source)
  }
}

/** A read-only path that the checkout lacks stays as it was deployed. */
function withMissingPaths(stack: StackModel, command: Command, local: Contents): Contents {
  const { checkout } = command
  const sources = Object.entries(checkout.project.services).flatMap(([name, service]) => mountsOf(name, service))
  let files = local
  for (const { source } of sources.filter(({ source }) => isRelative(source))) {
    const within = (path: string): boolean => isWithin(path, source)
    const mounts = (release: Release): boolean =>
      !isData(release, source) && mountsOf(release.service, release.definition).some((mount) => mount.source === source)
    const deployed = stack.isCertain ? stack.current.filter(mounts) : []
    const isNested = sources.some(
      (other) => other.source !== source && (isWithin(source, other.source) || isWithin(other.source, source)),
    )
    const isKnown = deployed.length > 0 && !isNested
    const sent = Contents.anyOf((isKnown ? deployed : stack.releases).map((r) => r.files))
    const absent = checkout.has(source) ? isAbsent(command, source, local.paths(within), sent.paths(within)) : 'yes'
    if (absent !== 'no') files = files.with(absent === 'yes' && isKnown ? sent : sent.or(local), within)
  }
  return files
}

interface PathDeploy {
  readonly stack: StackModel
  readonly command: Command
  readonly local: Contents
  readonly volumePaths: readonly string[]
  readonly path: string
}

/** The data after a successful deploy of one writable path. */
function deployPath(data: Contents, { stack, command, local, volumePaths, path }: PathDeploy): Contents {
  const where = (file: string): boolean => volumePathOf(file, volumePaths) === path
  if (valuesOf(command, '--replace').includes(path))
    return valuesOf(command, '--data').includes('empty')
      ? data.with(Contents.EMPTY, where).or(markedAsData(path), where)
      : data.with(local, where)
  const written = isWritten(data, where)
  const isEmpty = data.paths(where).every((file) => data.texts(file).includes(null))
  // The path has what the containers of `compose up` had, and may count as data.
  const isTakenOver = (stack.composeReleases.length > 0 || isEmpty) && command.stdout.includes('Takeover from')
  // The host's directory keeps what containers had written before an earlier takeover.
  if (
    isTakenOver &&
    stack.composeReleases.length === 0 &&
    new RegExp(`^Data ${path}: copy \\w+:/`, 'm').test(command.stdout)
  )
    return Contents.anyOf([stack.dataBetween(0, Infinity), markedAsData(path), local])
      .or(data)
      .with(data, (file) => !where(file))
  // A directory that the engine has created is no data, so the local files arrive.
  if (isTakenOver && (written !== 'no' || local.paths(where).length === 0 || command.rows > 0))
    return written === 'yes' ? data : data.or(markedAsData(path), where).or(local, where)
  // An empty placeholder counts as no file here.
  const sendsEmpty = valuesOf(command, '--allow-missing').includes(path) && command.checkout.has(path)
  if (written === 'yes' || (local.paths(where).length === 0 && !sendsEmpty)) return data
  const absent = isAbsent(command, path, local.paths(where), data.paths(where))
  if (absent !== 'no')
    return absent === 'yes' && data.paths(where).some((f) => !isPlaceholder(f) && !data.texts(f).includes(null))
      ? data
      : data.or(local, where)
  if (isEmpty && valuesOf(command, '--data').includes('empty'))
    return data.or(markedAsData(path), where).or(local, where)
  const isKept = command.stderr
    .split('\n')
    .some((line) => line.includes(`${path} `) && /lacks.*keeps its own/.test(line))
  const mayBeKept = valuesOf(command, '--data').includes('empty') || written === 'maybe' || isKept
  return mayBeKept ? data.or(local, where) : data.with(local, where)
}

/** A revision of `stack history`. Of one that the user has not seen, anything is expected. */
export function revisionOf(stack: StackModel, number: number | undefined): Revision | undefined {
  if (number === undefined) return undefined
  const services = anyOf(new Map(), ...stack.releases.map((release) => new Map([[release.service, [release]]])))
  return stack.revisions.get(number) ?? { services, data: stack.dataBetween(0, Infinity), specs: new Map() }
}

/** The jobs after a rollback that leaves the data. One that has completed on it may stay, and one that has failed gives way to an earlier one. */
function jobsWithData(stack: StackModel, present: Services, revision: Revision): Services {
  const jobs = [...anyOf(present, revision.services)].filter(([, all]) => all.some((r) => r?.definition.kind === 'job'))
  return new Map(
    jobs.map(([name, all]) => {
      const earlier = all.some((r) => r && hasFailed(r)) ? stack.releases.filter((r) => r.service === name) : []
      const returned = revision.services.get(name) ?? []
      return [name, [...new Set([...all, ...earlier])].filter((r) => !r || returned.includes(r) || !hasFailed(r))]
    }),
  )
}

/** Expects a revision's services but for `jobs`, and its files in the paths that no container has changed. */
function returnTo(stack: StackModel, revision: Revision, jobs: Services): void {
  const kept = [...jobs]
  stack.services = new Map([...revision.services, ...kept])
  stack.promisedSpecs = new Map([...revision.specs].filter(([name]) => !kept.some(([job]) => job === name)))
  const releases = [...revision.services.values()].flat().filter((r) => r !== null)
  const volumePaths = [...new Set(stack.current.flatMap((release) => release.volumePaths))]
  returnReplacedParts(stack)
  for (const path of volumePaths) {
    const where = (file: string): boolean => volumePathOf(file, volumePaths) === path
    const isMounted = releases.some((r) =>
      mountsOf(r!.service, r!.definition).some(({ source }) => isWithin(source, path) || isWithin(path, source)),
    )
    const written = isWritten(stack.data, where)
    returnParts(stack, revision, { where, isMounted })
    if (written === 'yes') continue
    // The revision's own version is unknown if the path was data then.
    if (isWritten(revision.data, where) !== 'no') stack.data = stack.data.or(stack.dataBetween(0, Infinity), where)
    else if (written === 'maybe' || !isMounted) stack.data = stack.data.or(revision.data, where)
    else stack.data = stack.data.with(revision.data, where)
  }
  returnChangedParts(stack)
}

/** The services and the files of `stack rollback`. With data, `afterPointRestore` has the rest. */
export function afterRollback(stack: StackModel, command: Command): void {
  const { args, status } = command
  const isRefused = status === 1 && !command.isDisturbed && !/^ ?(Service|Volume) /m.test(command.output)
  if (args.includes('--dry-run') || isRefused) return
  const revision = revisionOf(stack, rollbackTarget(stack, command))
  if (!revision) return
  const { services, data } = stack
  returnTo(stack, revision, restoresGroup(stack, command) ? new Map() : jobsWithData(stack, services, revision))
  for (const [path, replaced] of stack.replacedPaths) {
    const where = (file: string): boolean => isWithin(file, path)
    if (isWritten(data, where) !== 'yes') stack.data = stack.data.or(replaced, where)
  }
  if (command.rows > 0) stack.data = stack.data.or(data)
  if (status === 0 && !args.includes('--detach')) {
    const { updatedTo } = stack
    const servers = stack.current.filter(({ definition }) => !definition.kind)
    if (updatedTo && !imagesOf(servers).includes(updatedTo)) stack.rejected.add(updatedTo)
    return
  }
  Object.assign(stack, {
    services: anyOf(stack.services, services),
    data: stack.data.or(data),
    promisedSpecs: new Map(),
  })
}
