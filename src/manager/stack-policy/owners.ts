// Which stack owns each kind of object, and each thing that a grant can name (docs/reference/deployers.md, "Owners").
import type { StackGrant } from '#proto'
import { stacksOverlap } from '../../common/index.js'
import { stackOf, VOLUME_JOB } from '../objects/index.js'
import type { Kind, ReadView, Tables } from '../store/index.js'
import { volumeName } from '../volume-model/index.js'
import { coversPort, type GrantKind, portsOverlap } from './grants.js'
import { imageOwner } from './images.js'
import { domainClaims } from './labels.js'
import { VolumeOwners } from './volume-owners.js'

/** Finds an object's stack. `cluster`: no object of the kind has one. */
type OwnerRule<T> = 'cluster' | ((object: T, view: ReadView) => string | null | undefined)

const volumeOwner = (name: string, view: ReadView): string | null => new VolumeOwners(view).ownerOf(name)

/** The owners of the objects in each table of the store. */
export const OBJECT_OWNERS: { readonly [K in Kind]: OwnerRule<Tables[K]> } = {
  service: ({ spec }) => stackOf(spec),
  network: ({ spec }) => stackOf(spec),
  secret: ({ spec }) => stackOf(spec),
  config: ({ spec }) => stackOf(spec),
  // A task follows its service into another stack.
  task: (task, view) => stackOf(view.get('service', task.serviceId)?.spec ?? { annotations: task.serviceAnnotations }),
  volume: (volume, view) => volumeOwner(volumeName(volume), view),
  volumeOwner: ({ stack }) => stack,
  serviceRelease: ({ id }, view) => stackOf(view.get('service', id)?.spec),
  backupJob: ({ id }, view) => (id.startsWith(VOLUME_JOB) ? volumeOwner(id.slice(VOLUME_JOB.length), view) : null),
  imageTag: ({ id }, view) => imageOwner(view, id),
  domain: ({ id }, view) => domainOwners(id, view)[0],
  stackRevision: ({ stack }) => stack,
  projectRecord: ({ id }) => id,
  stackEnv: ({ id }) => id,
  deployment: ({ stack }) => stack,
  deploymentStep: ({ id }, view) => view.get('deployment', id.split('/')[0]!)?.stack,
  revisionSpec: ({ spec }) => stackOf(spec),
  // These name stacks, but only admins change them.
  stackQuota: 'cluster',
  stackAllowlist: 'cluster',
  auditEvent: 'cluster',
  cluster: 'cluster',
  node: 'cluster',
  alertState: 'cluster',
  incident: 'cluster',
  backupTarget: 'cluster',
}

/** Returns the stack that owns a stored object; "" if none does. */
export function ownerOf<K extends Kind>(view: ReadView, kind: K, object: Tables[K]): string {
  const rule: OwnerRule<Tables[K]> = OBJECT_OWNERS[kind]
  return typeof rule === 'function' ? (rule(object, view) ?? '') : ''
}

/** Finds the stacks or patterns that have a grant's value. `shared`: any number of stacks can use it. */
type GrantOwners = 'shared' | ((value: string, view: ReadView) => readonly (string | null)[])

const objectNamed =
  (kind: 'network' | 'secret' | 'config'): GrantOwners =>
  (name, view) => {
    const object = view.byName(kind, name)
    return object ? [ownerOf(view, kind, object)] : []
  }

/** The owners of what each kind of grant names. */
export const GRANT_OWNERS: Readonly<Record<GrantKind, GrantOwners>> = {
  port: portOwners,
  domain: domainOwners,
  network: objectNamed('network'),
  secret: objectNamed('secret'),
  config: objectNamed('config'),
  volume: (name, view) => [volumeOwner(name, view)],
  image: (name, view) => [imageOwner(view, name)],
  bind: 'shared',
  'backup-target': 'shared',
  sysctl: 'shared',
  egress: 'shared',
  'cap-add': 'shared',
  'log-driver': 'shared',
  'volume-driver': 'shared',
}

/** Returns the stacks or patterns, other than `stack`, that own what a parsed grant names. */
export function otherOwners(view: ReadView, stack: string, { kind, value }: StackGrant): string[] {
  const rule = GRANT_OWNERS[kind as GrantKind]
  const owners = typeof rule === 'function' ? rule(value, view) : []
  return [...new Set(owners.flatMap((owner) => (owner && !stacksOverlap(owner, stack) ? owner : [])))]
}

/** The stacks that publish one of the ports, or were granted one. */
function portOwners(ports: string, view: ReadView): string[] {
  const publishing = view.list('service').filter(({ spec, endpoint, pendingDelete }) => {
    const published = [...(spec?.endpoint?.ports ?? []), ...(endpoint?.ports ?? [])]
    return !pendingDelete && published.some((port) => port.publishedPort > 0 && coversPort(ports, port))
  })
  const granted = view
    .list('stackAllowlist')
    .filter(({ grants }) => grants.some(({ kind, value }) => kind === 'port' && portsOverlap(value, ports)))
  return [...publishing.map(({ spec }) => stackOf(spec)), ...granted.map(({ id }) => id)]
}

/** The stacks that serve the name or were granted it, or else those with the narrowest wildcard above it. */
function domainOwners(name: string, view: ReadView): string[] {
  const claims = domainClaims(view)
  const labels = name.split('.')
  const candidates = [name, ...labels.slice(1).map((_, i) => `*.${labels.slice(i + 1).join('.')}`)]
  const closest = candidates.find((candidate) => claims.some(({ domain }) => domain === candidate))
  return claims.flatMap(({ domain, stack }) => (domain === closest ? stack : []))
}
