import { posix } from 'node:path'
import { invalid } from '../../common/index.js'
import type { ContainerConfig, HostConfig, MountSpec } from '../api-types.js'
import type { MountPoint } from '../contract.js'

/** Whether the submounts of a read-only mount are read-only too. "enabled" fails where that is not possible. */
export type RecursiveReadOnly = 'disabled' | 'ifPossible' | 'enabled'

/** A requested mount, in any of the syntaxes. */
export interface RequestedMount {
  readonly type: MountPoint['type']
  /** A path on the host, an image, or the volume's name ("" for an anonymous volume). */
  readonly source: string
  /** Whether the volume is removed with the last container that has it, if that is removed with its volumes. */
  readonly isAnonymous: boolean
  readonly destination: string
  readonly rw: boolean
  /** The mode as it was written, for inspect. */
  readonly mode: string
  /** The propagation of a bind mount; "" lets the engine choose. */
  readonly propagation: string
  readonly recursive: boolean
  readonly recursiveReadOnly: RecursiveReadOnly
  /** Whether a new volume gets the image's content at this place. */
  readonly copy: boolean
  /** Whether a missing source directory of a bind is made: `-v` does that, `--mount` does not. */
  readonly createSource: boolean
  readonly driver: string
  readonly labels: Readonly<Record<string, string>>
  readonly driverOptions: Readonly<Record<string, string>>
  readonly subpath: string
  readonly options: readonly string[]
}

const PROPAGATIONS = ['shared', 'rshared', 'slave', 'rslave', 'private', 'rprivate']
const CONSISTENCIES = ['cached', 'delegated', 'consistent']
/** A mount can have at most one word of each of these groups. */
const EXCLUSIVE_MODES = [['rw', 'ro'], ['z', 'Z'], PROPAGATIONS, ['nocopy'], CONSISTENCIES]
const MODES = EXCLUSIVE_MODES.flat()
const NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]+$/

const plain = (type: RequestedMount['type'], source: string, destination: string): RequestedMount => ({
  type,
  source,
  isAnonymous: type === 'volume' && source === '',
  destination,
  rw: true,
  mode: '',
  propagation: '',
  recursive: true,
  recursiveReadOnly: 'ifPossible',
  copy: type === 'volume',
  createSource: false,
  driver: '',
  labels: {},
  driverOptions: {},
  subpath: '',
  options: [],
})

/** A mount that a container has or had, for another container. */
export const copyMount = (
  m: Pick<MountPoint, 'type' | 'name' | 'source' | 'destination' | 'mode' | 'rw'> & { readonly isAnonymous: boolean },
): RequestedMount => ({
  ...plain(m.type, m.type === 'volume' || m.type === 'image' ? m.name : m.source, m.destination),
  isAnonymous: m.isAnonymous,
  rw: m.rw,
  mode: m.mode,
  copy: false,
  createSource: true,
})

const refuse = (message: string, fields: Record<string, unknown>): never => {
  throw invalid('invalidMount', message, fields)
}

const invalidVolumeName = (name: string): string =>
  name.length === 1
    ? `create ${name}: volume name is too short, names should be at least two alphanumeric characters`
    : `create ${name}: "${name}" includes invalid characters for a local volume name, only "[a-zA-Z0-9][a-zA-Z0-9_.-]" are allowed. If you intended to pass a host directory, use absolute path`

function checkDestination(destination: string, whole: string): string {
  if (!destination.startsWith('/'))
    refuse(
      `invalid volume specification: '${whole}': invalid mount path: '${destination}' mount path must be absolute`,
      {
        mount: whole,
      },
    )
  const clean = posix.normalize(destination).replace(/(.)\/$/, '$1')
  if (clean === '/')
    refuse(`invalid volume specification: '${whole}': invalid specification: destination can't be '/'`, {
      mount: whole,
    })
  return clean
}

/** Whether the text is a mode such as "ro,rslave": known words, at most one of each group. */
function isMode(text: string): boolean {
  const words = text.split(',')
  return (
    words.every((w) => MODES.includes(w)) &&
    EXCLUSIVE_MODES.every((kind) => words.filter((w) => kind.includes(w)).length <= 1)
  )
}

/** Reads "src:dst[:mode]" or "dst" of `-v`. @throws invalid `invalidMount` */
export function parseBind(text: string, volumeDriver: string): RequestedMount {
  const bad = (why: string): never => refuse(`invalid volume specification: '${text}'${why}`, { mount: text })
  const parts = text.split(':')
  if (parts.length > 3 || parts.some((p) => p === '')) bad('')
  // "/data:ro" does not say where the mount comes from.
  if (parts.length === 2 && isMode(parts[1]!)) bad('')
  const [source, destination, mode = ''] = parts.length === 1 ? ['', parts[0]!] : (parts as [string, string, string?])
  if (mode && !isMode(mode)) refuse(`invalid mode: ${mode}`, { mount: text })
  const type = source.startsWith('/') ? 'bind' : 'volume'
  if (type === 'volume' && source !== '' && !NAME.test(source)) refuse(invalidVolumeName(source), { mount: text })
  const words = mode.split(',')
  const propagation = words.find((w) => PROPAGATIONS.includes(w))
  const badConfig = (field: string): never =>
    bad(`: invalid mount config for type "${type}": field ${field} must not be specified`)
  if (propagation && type === 'volume') badConfig('BindOptions')
  if (words.includes('nocopy') && type === 'bind') badConfig('VolumeOptions')
  const mount = plain(type, source, checkDestination(destination, text))
  return {
    ...mount,
    rw: !words.includes('ro'),
    copy: mount.copy && !words.includes('nocopy'),
    propagation: propagation ?? mount.propagation,
    mode: mode || (type === 'volume' ? 'z' : ''),
    createSource: type === 'bind',
    driver: type === 'volume' ? volumeDriver : '',
  }
}

/** Reads an entry of HostConfig.Mounts (`--mount`). @throws invalid `invalidMount` */
export function fromMountSpec(spec: MountSpec): RequestedMount {
  const bad = (why: string): never =>
    refuse(`invalid mount config for type "${spec.Type ?? ''}": ${why}`, { target: spec.Target })
  if (!spec.Target) bad('field Target must not be empty')
  const destination = spec.Target.startsWith('/')
    ? posix.normalize(spec.Target).replace(/(.)\/$/, '$1')
    : bad(`invalid mount path: '${spec.Target}' mount path must be absolute`)
  if (destination === '/') bad("invalid specification: destination can't be '/'")
  if (spec.ImageOptions && spec.Type !== 'image') bad('field ImageOptions must not be specified')
  const checkSubpath = (path = ''): string =>
    path.startsWith('/') || posix.normalize(path).startsWith('..')
      ? bad(`subpath must be a relative path within the ${spec.Type}`)
      : path
  switch (spec.Type) {
    case 'bind': {
      if (spec.VolumeOptions) bad('field VolumeOptions must not be specified')
      if (spec.TmpfsOptions) bad('field TmpfsOptions must not be specified')
      if (!spec.Source) bad('field Source must not be empty')
      if (!spec.Source!.startsWith('/')) bad(`invalid mount path: '${spec.Source}' mount path must be absolute`)
      const propagation = spec.BindOptions?.Propagation ?? ''
      if (propagation && !PROPAGATIONS.includes(propagation)) bad(`invalid propagation mode: ${propagation}`)
      const { NonRecursive, ReadOnlyNonRecursive, ReadOnlyForceRecursive } = spec.BindOptions ?? {}
      if (ReadOnlyNonRecursive && ReadOnlyForceRecursive)
        bad('ReadOnlyNonRecursive and ReadOnlyForceRecursive cannot both be set')
      if (ReadOnlyForceRecursive && !spec.ReadOnly)
        bad('ReadOnlyForceRecursive (bind-recursive=readonly) needs ReadOnly')
      return {
        ...plain('bind', posix.normalize(spec.Source!), destination),
        rw: !spec.ReadOnly,
        propagation,
        recursive: !NonRecursive,
        recursiveReadOnly: recursiveReadOnlyOf(spec),
        createSource: spec.BindOptions?.CreateMountpoint === true,
      }
    }
    case 'volume': {
      if (spec.BindOptions) bad('field BindOptions must not be specified')
      if (spec.TmpfsOptions) bad('field TmpfsOptions must not be specified')
      if (spec.Source && !NAME.test(spec.Source)) bad(invalidVolumeName(spec.Source))
      if (spec.ReadOnly && !spec.Source) bad('must not set ReadOnly mode when using anonymous volumes')
      const subpath = checkSubpath(spec.VolumeOptions?.Subpath ?? '')
      return {
        ...plain('volume', spec.Source ?? '', destination),
        rw: !spec.ReadOnly,
        mode: 'z',
        copy: !spec.VolumeOptions?.NoCopy,
        driver: spec.VolumeOptions?.DriverConfig?.Name ?? '',
        driverOptions: spec.VolumeOptions?.DriverConfig?.Options ?? {},
        labels: spec.VolumeOptions?.Labels ?? {},
        subpath,
      }
    }
    case 'tmpfs': {
      if (spec.BindOptions) bad('field BindOptions must not be specified')
      if (spec.VolumeOptions) bad('field VolumeOptions must not be specified')
      if (spec.Source) bad('field Source must not be specified')
      const { SizeBytes, Mode, Options } = spec.TmpfsOptions ?? {}
      return {
        ...plain('tmpfs', '', destination),
        rw: !spec.ReadOnly,
        options: [
          ...(SizeBytes ? [`size=${SizeBytes}`] : []),
          ...(Mode ? [`mode=${Mode.toString(8)}`] : []),
          ...(Options ?? []).map((o) => o.join('=')),
        ],
      }
    }
    case 'image': {
      for (const field of ['BindOptions', 'VolumeOptions', 'TmpfsOptions'] as const)
        if (spec[field]) bad(`field ${field} must not be specified`)
      if (!spec.Source) bad('field Source must not be empty')
      return {
        ...plain('image', spec.Source!, destination),
        rw: false,
        subpath: checkSubpath(spec.ImageOptions?.Subpath ?? ''),
      }
    }
    default:
      return bad('mount type unknown')
  }
}

/** What an entry of HostConfig.Mounts asks for. */
export const recursiveReadOnlyOf = (spec: MountSpec | undefined): RecursiveReadOnly =>
  spec?.BindOptions?.ReadOnlyForceRecursive
    ? 'enabled'
    : spec?.BindOptions?.ReadOnlyNonRecursive
      ? 'disabled'
      : 'ifPossible'

/** Whether the bind mount at this destination comes from `--mount`, whose source must exist at every start. */
export const requiresSource = (host: HostConfig, destination: string): boolean =>
  (host.Mounts ?? []).some(
    ({ Target = '', BindOptions }) => posix.resolve('/', Target) === destination && !BindOptions?.CreateMountpoint,
  )

/** The mount as clients before API 1.44 mean it. */
export const withWritableSubmounts = (mount: RequestedMount): RequestedMount =>
  mount.recursiveReadOnly === 'ifPossible' ? { ...mount, recursiveReadOnly: 'disabled' } : mount

/** Reads "id[:ro|rw]" of `--volumes-from`. */
export function parseVolumesFrom(text: string): { readonly container: string; readonly rw: boolean | null } {
  const [container = '', mode] = text.split(':')
  if (!container || (mode !== undefined && !['ro', 'rw', 'z', 'Z', 'ro,z', 'rw,z'].includes(mode)))
    refuse(`invalid mode: ${mode ?? ''} in volumes-from "${text}"`, { volumesFrom: text })
  return { container, rw: mode === undefined ? null : !mode.startsWith('ro') }
}

/**
 * All requested mounts, one per destination. Duplicates among the user's mounts are rejected. The user's take
 * precedence over `--volumes-from`, and those over the image's volumes.
 */
export function requestedMounts(
  config: ContainerConfig,
  host: HostConfig,
  fromOthers: readonly RequestedMount[],
): readonly RequestedMount[] {
  const byDestination = new Map<string, RequestedMount>()
  for (const mount of fromOthers) byDestination.set(mount.destination, mount)
  const own = [
    ...(host.Binds ?? []).map((b) => parseBind(b, host.VolumeDriver ?? '')),
    ...(host.Mounts ?? []).map(fromMountSpec),
    ...Object.entries(host.Tmpfs ?? {}).map(
      ([target, options]): RequestedMount => ({
        ...plain('tmpfs', '', checkDestination(target, target)),
        options: options.split(',').filter(Boolean),
      }),
    ),
  ]
  const seen = new Set<string>()
  for (const mount of own) {
    if (seen.has(mount.destination))
      refuse(`Duplicate mount point: ${mount.destination}`, { target: mount.destination })
    seen.add(mount.destination)
    byDestination.set(mount.destination, mount)
  }
  for (const target of Object.keys(config.Volumes ?? {})) {
    // Destinations of an image are completed too, since VOLUME may name a place without its first slash.
    const destination = checkDestination(posix.join('/', target), target)
    if (!byDestination.has(destination))
      byDestination.set(destination, { ...plain('volume', '', destination), driver: host.VolumeDriver ?? '' })
  }
  return [...byDestination.values()]
}
