import type { MountJson } from '../../common/api/service-spec.js'
import { someOf } from '../../common/list-of.js'
import { ignoredLabels } from '../../common/rules/known-labels.js'
import { findLabel } from '../../common/rules/label-table.js'
import { type ExistingVolume, labelChanges, matches, networkChanges, volumeChanges } from '../drift.js'
import { LABEL } from '../labels.js'
import type { Project } from '../project.js'
import type { Existing } from './plan.js'
import { networkName, networksOf } from './spec.js'
import { type Service, STACK } from './types.js'

/** A volume of the stack, and the host name of the node that has it; "" if that is not known. */
export type NodeVolume = ExistingVolume & { readonly Hostname: string }

/** Definitions in the file that a deploy cannot apply, each with its remedy. */
export interface Conflicts {
  /** The services would not work as the file says. */
  readonly errors: readonly string[]
  /** Only labels differ. */
  readonly warnings: readonly string[]
}

const MAX_NODES_SHOWN = 5

/** Compares the networks and volumes that the stack's services use with those that exist. */
export function findConflicts(p: Project, networks: Existing['networks'], volumes: readonly NodeVolume[]): Conflicts {
  const errors: string[] = []
  const warnings: string[] = []
  const report = (path: string[], what: string, changes: string[], labels: string[], remedy: string): void => {
    const all = [...new Set(changes.length > 0 ? changes : labels)]
    if (all.length === 0) return
    const text = `${what} differs from the file (${all.join(', ')}) and cannot be changed in place: ${remedy}`
    ;(changes.length > 0 ? errors : warnings).push(p.withLocation(path, text))
  }
  const services = Object.values(p.services)
  for (const key of new Set(services.flatMap(networksOf))) {
    const wanted = p.networks[key] ?? {}
    const actual = networks.find((n) => n.Name === networkName(p, key))
    // A network that another stack or the operator created is used as it is.
    if (wanted.external || actual?.Labels?.[STACK.namespace] !== p.name) continue
    const remedy = `give it a new "name:", so that the services move to a new network, or run "shoal stack rm ${p.name}" first`
    const changes = networkChanges(wanted, actual, 'overlay')
    report(['networks', key], `network ${actual.Name}`, changes, labelChanges(wanted, actual), remedy)
  }
  const mounted = new Set(services.flatMap((s) => s.volumes ?? []).map((m) => m.source))
  const names = new Set(Object.values(p.volumes).map((v) => v.name))
  for (const [key, wanted] of Object.entries(p.volumes)) {
    if (wanted.external || !mounted.has(key)) continue
    const own = volumes.filter((v) => v.Name === wanted.name || (!names.has(v.Name) && matches(wanted.name, v.Name)))
    const changed = own.filter((v) => volumeChanges(wanted, v).length + fixedLabelChanges(wanted, v).length > 0)
    const hosts = [...new Set(changed.map((v) => v.Hostname).filter(Boolean))].sort()
    report(
      ['volumes', key],
      `volume ${wanted.name}${hosts.length > 0 ? ` on ${someOf(hosts, MAX_NODES_SHOWN)}` : ''}`,
      changed.flatMap((v) => volumeChanges(wanted, v)),
      changed.flatMap((v) => fixedLabelChanges(wanted, v)),
      'give it a new "name:", so that the services get a new volume without its data, or remove the services and then the volume on each node ("shoal volume rm" deletes the data of a local volume)',
    )
  }
  return { errors, warnings }
}

/**
 * An error for each service whose variables would change although its env file has not: `docker stack deploy` has read
 * the file literally, with quotes, `$` and ` #`. Values are not shown, since some are passwords.
 */
export function envFileConflicts(p: Project, deployed: readonly Service[]): string[] {
  return Object.entries(p.services).flatMap(([name, s]) => {
    const old = deployed.find((d) => d.Spec.Name === `${p.name}_${name}`)
    const env = new Set((old?.Spec.TaskTemplate.ContainerSpec.Env ?? []) as readonly string[])
    const keys = Object.entries(s.literalEnvironment ?? {}).flatMap(([k, v]) => (env.has(`${k}=${v}`) ? [k] : []))
    if (keys.length === 0) return []
    const text = `${keys.join(', ')} would change, because docker stack deploy reads an env file literally, and shoal interprets quotes, $ and comments. To keep the values, write "env_file: [{path: FILE, format: raw}]"; to change them, edit their lines`
    return [p.withLocation(['services', name, 'env_file'], text)]
  })
}

/**
 * Shoal's volume labels can change, since the managers read them from the services. But if the file lacks `shoal.home`,
 * the volume's own label still counts. A misspelt one has no effect, and its own warning.
 */
function fixedLabelChanges(wanted: Project['volumes'][string], actual: ExistingVolume): string[] {
  // These labels ask for a home too.
  const homeLabels = actual.Labels?.['shoal.home'] === 'one' ? ['shoal.group', 'shoal.size', 'shoal.backup'] : []
  const decidesHome = ['shoal.home', ...homeLabels].some((name) => name in (wanted.labels ?? {}))
  const canChange = (name: string): boolean =>
    name === 'shoal.home' ? decidesHome : (findLabel(name)?.places.includes('volume') ?? false)
  const isMistake = (name: string): boolean => ignoredLabels({ [name]: '' }, 'volume').some((label) => label.isMistake)
  const fixed = <T>(labels: Readonly<Record<string, T>> | null | undefined): Record<string, T> =>
    Object.fromEntries(Object.entries(labels ?? {}).filter(([name]) => !canChange(name) && !isMistake(name)))
  return labelChanges({ ...wanted, labels: fixed(wanted.labels) }, { ...actual, Labels: fixed(actual.Labels) })
}

/** The volumes that nodes create for these services. They stand in for the volumes of nodes that do not answer. */
export const volumesOf = (services: readonly Service[]): NodeVolume[] =>
  services
    .flatMap((s) => (s.Spec.TaskTemplate.ContainerSpec.Mounts ?? []) as readonly MountJson[])
    .flatMap(({ Source: Name, VolumeOptions: { Labels, DriverConfig } = {} }) =>
      Name && Labels?.[STACK.namespace]
        ? [{ Hostname: '', Name, Labels, Driver: DriverConfig?.Name ?? '', Options: DriverConfig?.Options ?? {} }]
        : [],
    )

/**
 * `stack config` of 0.2.0 named volumes after the file instead of the stack. A stack that was deployed from its output keeps
 * these volumes, since they have its data.
 */
export function withDeployedVolumes(p: Project, deployed: readonly Service[], warn: (text: string) => void): Project {
  const mounted = new Set(volumesOf(deployed).map((v) => v.Name))
  const declared = new Set(Object.values(p.volumes).map((v) => v.name))
  const volumes = Object.entries(p.volumes).map(([key, volume]) => {
    const name = p.formerVolumeNames?.get(key)
    if (!name || !mounted.has(name) || declared.has(name) || mounted.has(volume.name ?? '')) return [key, volume]
    warn(
      `volume ${key} stays ${name}, which the stack uses: give it "name: ${name}" to keep that after a "stack rm" too`,
    )
    return [key, { ...volume, name }]
  })
  return { ...p, volumes: Object.fromEntries(volumes) }
}

/** Warns of volumes that services leave for their default name. */
export function renamedVolumeWarnings(p: Project, deployed: readonly Service[]): string[] {
  const mounted = volumesOf(deployed).map((v) => v.Name)
  const left = mounted.filter((name) => !Object.values(p.volumes).some((v) => v.name === name))
  return Object.entries(p.volumes).flatMap(([key, { name }]) => {
    const old = name === `${p.name}_${key}` && !mounted.includes(name) && left.find((n) => n.endsWith(`_${key}`))
    return old
      ? `volume ${key} is now ${name}, and its data stays in ${old}: to keep using that, give it "name: ${old}"`
      : []
  })
}

/** An error for each network that a deploy would have to create, and that the managers would refuse. */
export function newNetworkErrors(p: Project, networks: Existing['networks']): string[] {
  return [...new Set(Object.values(p.services).flatMap(networksOf))].flatMap((key) => {
    const { external, driver } = p.networks[key] ?? {}
    const name = networkName(p, key)
    const existing = networks.filter((n) => n.Name === name)
    const error = (why: string, ...path: string[]): string => p.withLocation(['networks', key, ...path], why)
    if (external || existing.some((n) => n.Scope === 'swarm')) return []
    if (existing.some((n) => n.Labels?.[LABEL.project]))
      return error(
        `${name} is a local network of "compose up": remove it with "shoal compose down", or take the project over with "shoal deploy"`,
      )
    if (existing.length > 0) return []
    if (driver === 'bridge')
      return error(
        'a bridge network cannot be used with services: remove the driver, or use "shoal deploy", which makes it an overlay',
        'driver',
      )
    if (driver === 'macvlan' || driver === 'ipvlan')
      return error(
        `a local ${driver} network cannot be used with services: create it with "shoal network create --scope swarm --config-from", and use external: true`,
        'driver',
      )
    if (/^[a-z\d]([\w-]{0,61}[a-z\d])?$/i.test(name)) return []
    return error(
      `the name ${name} must be valid as a DNS name component: give it a "name:" of up to 63 letters, digits, - and _, or use "shoal deploy"`,
    )
  })
}
