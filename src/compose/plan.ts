import { compareVersions } from '../common/version-order.js'
import { configHash, HASH_VERSIONS } from './config-hash.js'
import { hasCurrentMounts, injectedFilesHash } from './container-mounts.js'
import { imageMountsLabel } from './image-mounts.js'
import { COMPOSE_VERSION, LABEL } from './labels.js'
import type { Service } from './model.js'
import { preStartRuns } from './pre-start.js'
import type { Project } from './project.js'
import { type ContainerRef, referredServices, resolveReferences } from './references.js'
import { resources } from './resources.js'
import { withDependents } from './select.js'
import {
  type Container,
  containerName,
  type Existing,
  isOneOff,
  type Plan,
  type PlanOptions,
  type Step,
} from './steps.js'

/** The image of a service. One that is built and has no name is called PROJECT-SERVICE. */
export const imageOf = (p: Project, name: string): string => p.services[name]?.image || `${p.name}${p.separator}${name}`
/** How many containers a service should have. */
export const scaleOf = (s: Service): number => s.scale ?? s.deploy?.replicas ?? 1
const numberOf = (c: Container): number => Number(c.Labels[LABEL.number] ?? 0)

/** Plans an `up`. It changes nothing, so that the plan can be shown first. */
export function planUp(p: Project, existing: Existing, o: PlanOptions): Plan {
  const steps: Step[] = []
  const kept: Container[] = []
  const warnings: string[] = []
  const resourceSteps = resources(p, existing, steps, warnings)
  const own = existing.containers.filter((c) => !isOneOff(c))
  const orphans = own.filter(
    (c) => !(c.Labels[LABEL.service]! in p.services) && !(c.Labels[LABEL.service]! in p.disabled),
  )
  if (o.removesOrphans)
    for (const c of orphans)
      steps.push({ id: `remove ${c.Id}`, after: [], do: 'remove', name: containerName(c), container: c })
  else if (orphans.length > 0 && !o.ignoresOrphans)
    warnings.push(
      `Found orphan containers (${orphans.map(containerName).join(', ')}) of services that the files no longer have: --remove-orphans removes them`,
    )
  const planned = new Map<string, ContainerRef[]>()
  const containers = (service: string): readonly ContainerRef[] => planned.get(service) ?? []
  for (const name of inOrder(p)) {
    if (o.untouched?.includes(name)) continue
    const s = p.services[name]!
    const policy = o.named.length === 0 || o.named.includes(name) ? o.recreate : o.recreateDependencies
    const resolved = resolveReferences(s, containers)
    // Any version of docker compose may have created the container, and each calculates the hash in its own way.
    const hashes = new Map<string, string>()
    const hashOf = (version: string): string =>
      hashes.getOrInsertComputed(version, () => configHash(resolved!, version, existing.images))
    const hasHash = (c: Container): boolean => {
      const text = c.Labels[LABEL.hash]
      return (
        resolved !== null &&
        ([c.Labels[LABEL.version] ?? '', ...HASH_VERSIONS].some((version) => hashOf(version) === text) ||
          HASH_VERSIONS.slice(0, 2).some((v) => configHash(withLabelledDependencies(resolved, c), v) === text))
      )
    }
    const filesHash = injectedFilesHash(p, s)
    const contents = Object.entries({
      [LABEL.image]: existing.images[imageOf(p, name)],
      [LABEL.imageMounts]: imageMountsLabel(s, existing.images),
      ...(filesHash && { [LABEL.injectedFiles]: filesHash }),
    })
    const isCurrent = (c: Container): boolean =>
      policy === 'never' ||
      (policy === 'changed' &&
        hasHash(c) &&
        contents.every(([label, value]) => (c.Labels[label] ?? value) === value) &&
        hasCurrentMounts(p, s, c) &&
        hasCurrentNetworks(p, s, c))
    const present = own
      .filter((c) => c.Labels[LABEL.service] === name)
      // If there are too many, the last ones are removed: outdated containers, then those with the highest numbers.
      .sort((a, b) => Number(isCurrent(b)) - Number(isCurrent(a)) || numberOf(a) - numberOf(b))
    const wanted = scaleOf(s)
    const uses = [
      ...Object.keys(s.networks ?? {}).map((n) => `network ${n}`),
      ...(s.volumes ?? []).map((v) => `volume ${v.source}`),
    ]
    const missing = uses.filter((g) => resourceSteps.has(g))
    const needs = [...missing, ...referredServices(s).flatMap((r) => containers(r).map((c) => `create ${c.name}`))]
    const all: ContainerRef[] = []
    const starts: { name: string; container: Container | null; after: readonly string[] }[] = []
    for (const c of present.slice(wanted))
      steps.push({ id: `remove ${c.Id}`, after: [], do: 'remove', name: containerName(c), container: c })
    for (const c of present.slice(0, wanted)) {
      const as = s.container_name || nameOf(p, name, numberOf(c))
      if (isCurrent(c)) {
        kept.push(c)
        // An interrupted `up` may have left the new container beside the old one, still with its temporary name.
        const isHalfDone = containerName(c) !== as && containerName(c).endsWith(`_${as}`)
        const others = present.slice(wanted).map((x) => `remove ${x.Id}`)
        if (isHalfDone) steps.push({ id: `rename ${as}`, after: others, do: 'rename', name: as, container: c })
        const now = isHalfDone ? as : containerName(c)
        all.push({ id: c.Id, name: now })
        starts.push({ name: now, container: c, after: [...missing, ...(isHalfDone ? [`rename ${as}`] : [])] })
        continue
      }
      steps.push({
        id: `create ${as}`,
        after: needs,
        do: 'create',
        service: name,
        number: numberOf(c),
        name: as,
        replaces: c,
      })
      all.push({ id: null, name: as })
      starts.push({ name: as, container: null, after: [`create ${as}`] })
    }
    const last = Math.max(0, ...present.map(numberOf))
    for (let number = last + 1; number <= last + wanted - present.length; number++) {
      const as = s.container_name || nameOf(p, name, number)
      steps.push({ id: `create ${as}`, after: needs, do: 'create', service: name, number, name: as, replaces: null })
      all.push({ id: null, name: as })
      starts.push({ name: as, container: null, after: [`create ${as}`] })
    }
    planned.set(name, all)
    if (!o.starts) continue
    const dependencies = Object.entries(s.depends_on ?? {}).filter(([d]) => d in p.services)
    const after = dependencies.flatMap(([d]) => containers(d).map((c) => `start ${c.name}`))
    const mustRestart = dependencies.some(([d, { restart }]) => restart && containers(d).some((c) => c.id === null))
    const runs = preStartRuns(
      s,
      starts.map((start) => ({ name: start.name, state: start.container?.State ?? 'created' })),
    )
    if (runs.length > 0) {
      const id = `pre_start ${name}`
      const removals = present.slice(wanted).map((c) => `remove ${c.Id}`)
      steps.push({
        id,
        after: [...after, ...removals, ...starts.flatMap((start) => start.after)],
        do: 'preStart',
        service: name,
        runs,
      })
      after.push(id)
    }
    for (const { name: as, container, after: own } of starts) {
      const isUp = container?.State === 'running'
      if (isUp && !mustRestart) continue
      steps.push({
        id: `start ${as}`,
        after: [...after, ...own],
        do: isUp ? 'restart' : 'start',
        service: name,
        name: as,
        container,
      })
    }
  }
  return { steps: withStopOrder(p, steps), kept, warnings, version: hashVersion(own) }
}

/**
 * Orders the replacement of containers. One stops after those of its dependents that are replaced or restarted too, and
 * none starts before all old ones have ended, so that no job runs under the old version.
 */
function withStopOrder(p: Project, steps: readonly Step[]): Step[] {
  const replacements = steps.flatMap((step) => (step.do === 'create' && step.replaces ? step.id : []))
  if (replacements.length === 0) return [...steps]
  const stoppedOf = (service: string): Container[] =>
    steps.flatMap((step) => {
      const container = step.do === 'create' ? step.replaces : step.do === 'restart' ? step.container : null
      return container?.Labels[LABEL.service] === service ? container : []
    })
  const stopped = inOrder(p)
    .reverse()
    .map((name) => ({ name, containers: stoppedOf(name) }))
    .filter(({ containers }) => containers.length > 0)
  return steps.map((step): Step => {
    if (step.do === 'start' || step.do === 'restart' || step.do === 'preStart')
      return { ...step, after: [...new Set([...step.after, ...replacements])] }
    if (step.do !== 'create' || !step.replaces) return step
    const dependents = withDependents(p, [step.service]).slice(1)
    const stopsFirst = stopped.flatMap(({ name, containers }) => (dependents.includes(name) ? [containers] : []))
    return stopsFirst.length > 0 ? { ...step, stopsFirst } : step
  })
}

/** Whether a container is attached to the networks that the project names now. The hash has only their keys. */
function hasCurrentNetworks(p: Project, s: Service, c: Container): boolean {
  const attached = c.NetworkSettings?.Networks
  if (s.network_mode || !attached) return true
  // An external network can be named by its ID.
  const isAttached = (name: string): boolean =>
    name in attached || Object.values(attached).some((e) => name.length >= 12 && e?.NetworkID?.startsWith(name))
  return Object.keys(s.networks ?? {}).every((key) => isAttached(p.networks[key]!.name!))
}

/** The version of docker compose whose hashes new containers get: the newest of the installed one and the containers'. */
export function hashVersion(containers: readonly Container[], installed: string = COMPOSE_VERSION): string {
  return containers
    .map((c) => c.Labels[LABEL.version] ?? '')
    .filter((version) => compareVersions(version, COMPOSE_VERSION) > 0)
    .reduce((newest, version) => (compareVersions(version, newest) > 0 ? version : newest), installed)
}

/**
 * The service with only those dependencies that it had when docker compose created this container, which its label
 * lists. Others were missing because of `--no-deps` or of a profile that was not active. Before version 2.29.3, this
 * changes the hash.
 */
function withLabelledDependencies(s: Service, c: Container): Service {
  const label = c.Labels[LABEL.dependencies]
  if (label === undefined || !s.depends_on) return s
  const names = new Set(label.split(',').map((d) => d.split(':')[0]!))
  return { ...s, depends_on: Object.fromEntries(Object.entries(s.depends_on).filter(([d]) => names.has(d))) }
}

const nameOf = (p: Project, service: string, number: number): string => [p.name, service, number].join(p.separator)

/** The names of all services, each after those that it depends on. */
export function inOrder(p: Pick<Project, 'services'>): string[] {
  const out: string[] = []
  const seen = new Set<string>()
  const visit = (name: string): void => {
    if (seen.has(name) || !(name in p.services)) return
    seen.add(name)
    for (const d of Object.keys(p.services[name]!.depends_on ?? {}).sort()) visit(d)
    out.push(name)
  }
  for (const name of Object.keys(p.services).sort()) visit(name)
  return out
}
