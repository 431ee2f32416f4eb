// The rule "a removal is a line of its own" (docs/reference/project-record.md). Pure.
import { type DeploymentStep, MountType, type ProjectPath, type ServiceSpec, StepAction } from '#proto'
import type { Removal } from '../../../common/api/project-plan.js'
import { failoverMaxLossMs, standbyIntervalMs } from '../../../common/index.js'
import { type DomainClaim, labelClaims, replacesClaim } from '../../../common/rules/domain-claims.js'
import { ALLOW_LABEL, AUTH_LABEL } from '../../../common/rules/domain-labels.js'
import { dumpCommandOf } from '../../../common/rules/dumps.js'
import type { Labels } from '../../../common/rules/labels.js'
import { isWithin, overlap } from '../../../common/rules/mount-paths.js'
import { HOST_PATH_LABEL, PATH_LABEL } from '../../../common/rules/project-labels.js'
import { RESTORE_POINTS_LABEL } from '../../../common/rules/restore-points.js'
import { labelledGroup } from '../../../common/rules/volume-group.js'
import { hostnameOf, runsOnce, stackOf } from '../../objects/index.js'
import type { ReadView } from '../../store/index.js'
import { BACKUP_LABEL, bindDataPaths, decidingMounts } from '../../volume-model/index.js'
import { nameOf, servicesOf } from '../stacks/steps.js'
import { hostPathsOf, mountsOf, pinnedName } from './record.js'

type Specs = readonly ServiceSpec[]

/** The services of a stack before and after a change. */
export interface StackChange {
  readonly before: Specs
  readonly after: Specs
  /** The absolute paths whose data the change copies into volumes. */
  readonly imports?: readonly { readonly path: string }[] | undefined
  /** The host names of nodes by their IDs: see `hostnamesOf`. */
  readonly hostnames?: ReadonlyMap<string, string>
  /** The names of the services that `--prune` removes. */
  readonly pruned?: readonly string[]
}

const isSet = (value: string | undefined): boolean => !['', 'none'].includes(value?.trim() ?? '')

const PROTECTIONS: readonly (readonly [Removal['Kind'], string, (labels: Labels) => boolean])[] = [
  ['backup', 'the backups', (labels) => isSet(labels[BACKUP_LABEL])],
  ['standby', 'the standby', (labels) => standbyIntervalMs(labels) > 0],
  ['failover', 'the automatic failover', (labels) => failoverMaxLossMs(labels) > 0],
  ['restore_points', 'the restore points', (labels) => isSet(labels[RESTORE_POINTS_LABEL])],
]

/** The stack's services with one of the specifications of these steps in place of their own. */
export function specsWith(
  view: ReadView,
  stack: string,
  steps: readonly DeploymentStep[],
  side: 'spec' | 'previousSpec',
): ServiceSpec[] {
  const changes = steps.filter(({ action }) => action !== StepAction.STEP_KEEP)
  const names = new Set(changes.map(({ name }) => name))
  return [
    ...servicesOf(view, stack).flatMap(({ spec }) => (names.has(nameOf(spec)) ? [] : spec!)),
    ...changes.flatMap((step) => step[side] ?? []),
  ]
}

/** Returns the host names of the nodes by their IDs, including removed nodes on which the stack has absolute paths. */
export const hostnamesOf = (view: ReadView, stack: string): Map<string, string> =>
  new Map([
    ...(view.get('projectRecord', stack)?.hostPaths ?? []).map(({ nodeId, hostname }) => [nodeId, hostname] as const),
    ...view.list('node').map((node) => [node.id, hostnameOf(node)] as const),
  ])

/**
 * What a change takes from a stack. `recorded` are the paths that it had before `stack rm`. What only pruned services had is
 * requested, except for the protection of data and domains that remain.
 */
export function removalsOf(change: StackChange, recorded: readonly ProjectPath[] = []): Removal[] {
  const { before, pruned = [] } = change
  const all = listRemovals(change, recorded)
  if (pruned.length === 0) return all
  const others = listRemovals({ ...change, before: before.filter((spec) => !pruned.includes(nameOf(spec))) }, recorded)
  const isRequested = ({ ID, Kind }: Removal): boolean =>
    ['data', 'dump', 'domain'].includes(Kind) && !others.some((other) => other.ID === ID)
  return all.map((found) => (isRequested(found) ? { ...found, IsRequested: true } : found))
}

function listRemovals(change: StackChange, recorded: readonly ProjectPath[]): Removal[] {
  const all = [
    ...protectionRemovals(change),
    ...dumpRemovals(change),
    ...routeRemovals(change),
    ...volumeRemovals(change, recorded),
    ...hostPathRemovals(change, recorded),
  ]
  return [...new Map(all.map((found) => [found.ID, found])).values()]
}

const removal = (Kind: Removal['Kind'], subject: string, Message: string): Removal => ({
  ID: `${Kind}/${subject}`,
  Kind,
  Message,
})

/** The mounts of named volumes, by name. */
function volumeMounts(specs: Specs): Map<string, { labels: Labels; target: string; spec: ServiceSpec }[]> {
  const mounts = new Map<string, { labels: Labels; target: string; spec: ServiceSpec }[]>()
  for (const spec of specs)
    for (const { type, source, target, volumeLabels: labels } of mountsOf(spec))
      if (type === MountType.VOLUME && source !== '') mounts.getOrInsert(source, []).push({ labels, target, spec })
  return mounts
}

/** The host's path that was imported into a volume, if a service other than a job has the volume in its place. */
const importedPath = (mounts: readonly { labels: Labels; spec: ServiceSpec }[]): string | undefined =>
  mounts.find(({ spec }) => !runsOnce(spec))?.labels[HOST_PATH_LABEL]?.replace(/\/$/, '')

/** The name of the volume that the services have in place of a path of the host. */
const volumeInPlaceOf = (path: string, specs: Specs): string | undefined =>
  [...volumeMounts(specs)].find(([, mounts]) => {
    const imported = importedPath(mounts)
    return imported !== undefined && isWithin(path, imported)
  })?.[0]

/** The mounts whose labels count, by volume. */
function protectingMounts(specs: Specs): Map<string, { labels: Labels; group: string }[]> {
  const all = [...volumeMounts(specs)].flatMap(([name, mounts]) =>
    mounts.map(({ labels, spec }) => ({
      name,
      labels,
      group: labelledGroup(labels, stackOf(spec)) ?? '',
      service: { spec },
    })),
  )
  const groups = [...new Set(all.map(({ group }) => group))]
  const byVolume = new Map<string, typeof all>()
  for (const name of groups) {
    const mounts = all.filter(({ group }) => group === name)
    for (const mount of name === '' ? mounts : decidingMounts(mounts)) byVolume.getOrInsert(mount.name, []).push(mount)
  }
  return byVolume
}

function protectionRemovals({ before, after }: StackChange): Removal[] {
  const next = protectingMounts(after)
  return [...protectingMounts(before)].flatMap(([name, mounts]) =>
    PROTECTIONS.flatMap(([kind, what, has]) => {
      const had = mounts.find(({ labels }) => has(labels))
      if (!had) return []
      // A group that keeps other members has their labels.
      const remaining = next.get(name) ?? [...next.values()].flat().filter(({ group }) => group && group === had.group)
      if (remaining.length === 0 || remaining.some(({ labels }) => has(labels))) return []
      const subject = had.group || name
      return removal(kind, subject, `${what} of ${subject}`)
    }),
  )
}

function dumpRemovals({ before, after }: StackChange): Removal[] {
  const withDump = (specs: Specs): string[] =>
    specs.filter((spec) => dumpCommandOf(spec.annotations?.labels) !== '').map(nameOf)
  const next = withDump(after)
  return withDump(before).flatMap((name) => (next.includes(name) ? [] : removal('dump', name, `the dump of ${name}`)))
}

function routeRemovals({ before, after }: StackChange): Removal[] {
  const routes = (specs: Specs): { claim: DomainClaim; labels: Labels; service: string }[] =>
    specs.flatMap((spec) => {
      const labels = { ...spec.task?.container?.labels, ...spec.annotations?.labels }
      return labelClaims(labels).map((claim) => ({ claim, labels, service: nameOf(spec) }))
    })
  const next = routes(after)
  return routes(before).flatMap(({ claim, labels, service }) => {
    const domain = claim.name + (claim.path ?? '')
    const same = next.find((other) => replacesClaim(other.claim, claim))
    // A service that gets another domain must not lose its rules unnoticed either.
    const successors = same && !same.claim.isRedirect ? [same] : next.filter((other) => other.service === service)
    const lost = [ALLOW_LABEL, AUTH_LABEL].filter((key) => labels[key] && successors.some((s) => !s.labels[key]))
    return [
      ...(same ? [] : [removal('domain', domain, `the domain ${domain} of ${service}`)]),
      ...lost.map((key) =>
        removal('access_rule', `${service}/${key}`, `the access rule ${key}=${labels[key]} of ${service}`),
      ),
    ]
  })
}

function volumeRemovals({ before, after }: StackChange, recorded: readonly ProjectPath[]): Removal[] {
  const next = volumeMounts(after)
  const byName = new Map(after.map((spec) => [nameOf(spec), spec]))
  const unmounted = (name: string, what: string): Removal =>
    removal(
      'data',
      name,
      `${what}, whose data stays in volume ${name}: to keep using it, declare a volume with "name: ${name}"`,
    )
  return [
    ...[...volumeMounts(before)].flatMap(([name, mounts]) => {
      const imported = importedPath(mounts)
      if (
        imported &&
        (next.get(name) ?? []).every((use) => runsOnce(use.spec)) &&
        after.flatMap(hostPathsOf).some((path) => overlap(path, imported))
      )
        return removal(
          'data',
          name,
          `the import of ${imported}: the services get the host's path again, without what they have written since. That stays in volume ${name}`,
        )
      return mounts.flatMap(({ labels, target, spec }) => {
        const service = nameOf(spec)
        const what = `the mount ${labels[PATH_LABEL] ? `of ${labels[PATH_LABEL]} ` : ''}at ${target} of ${service}`
        if (!next.has(name)) return unmounted(name, what)
        const other = mountsOf(byName.get(service) ?? null).find((mount) => mount.target === target)
        if (!other || other.source === name) return []
        return removal(
          'data',
          `${name}/${service}`,
          `${what}, which gets ${other.source || other.target} in place of volume ${name}`,
        )
      })
    }),
    ...recorded.flatMap(({ kind, path, source }) =>
      kind === 'volume' && !next.has(source) ? unmounted(source, `the mount of ${path}`) : [],
    ),
  ]
}

function hostPathRemovals(
  { before, after, imports = [], hostnames }: StackChange,
  recorded: readonly ProjectPath[],
): Removal[] {
  const shown = (host: string | undefined): string | undefined => hostnames?.get(host ?? '') ?? host
  // A constraint has the node's ID, or its host name if an earlier version has added it.
  const isSame = (a: string | undefined, b: string): boolean => a === b || a === shown(b) || shown(a) === b
  const hostOf = (spec: ServiceSpec): string | undefined => pinnedName(spec.task?.placement?.constraints ?? [])
  const next = after.flatMap((spec) => hostPathsOf(spec).map((path) => ({ path, host: hostOf(spec) })))
  const had = [
    ...before.flatMap((spec) => {
      const written = bindDataPaths(spec.task)
      return hostPathsOf(spec).flatMap((path) =>
        written.some((other) => overlap(path, other)) ? { path, hosts: [hostOf(spec)] } : [],
      )
    }),
    ...recorded.flatMap(({ kind, path, hostname, nodeId }) =>
      kind === 'host' ? { path, hosts: [hostname, nodeId] } : [],
    ),
  ]
  return had.flatMap(({ path, hosts }) => {
    if (imports.some((imported) => isWithin(path, imported.path))) return []
    const users = next.filter((other) => overlap(path, other.path))
    const [host] = hosts
    if (users.some((other) => !host || !other.host || hosts.some((had) => isSame(had, other.host!)))) return []
    const volume = volumeInPlaceOf(path, after)
    // An import that has failed without a rollback leaves the path to services that no longer run.
    if (volume && volume === volumeInPlaceOf(path, before)) return []
    if (volume)
      return removal(
        'data',
        path,
        `the mount of ${path}: the services get volume ${volume} again, without what they have written since the import ended. That stays on ${shown(host) ?? 'its node'}`,
      )
    const remedy = users[0]
      ? `the constraints move its services to ${shown(users[0].host)}`
      : 'to keep using it, mount it by its absolute path'
    return removal('data', path, `the mount of ${path}, whose data stays on ${shown(host) ?? 'its node'}: ${remedy}`)
  })
}
