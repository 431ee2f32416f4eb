// Translates each mount of a Compose project into its form in the cluster (docs/reference/projects.md, "Mounts"). Pure.

import { basename, join, relative, resolve } from 'node:path'
import type { MountPoint } from '../../common/directory-tree.js'
import { AUTOSCALE_LABEL } from '../../common/rules/autoscale.js'
import { isSocketPath, isSystemMount, isWithin, overlap } from '../../common/rules/mount-paths.js'
import { projectFilesRepository } from '../../common/rules/project-files.js'
import { DATA_GROUP, HOST_PATH_LABEL, PATH_LABEL } from '../../common/rules/project-labels.js'
import { GROUP_LABEL, isSharedLabel } from '../../common/rules/volume-group.js'
import { type Mount, type Project, type Service, scaleOf, type Volume } from '../../compose/index.js'
import { mapServices } from '../../compose/translate/index.js'
import { Exit } from '../command.js'
import { stableName } from '../compose/stable-name.js'
import type { DataSource, OmittedFiles } from './contract.js'
import { isLocalSource, LocalPaths, type PathFacts, type PathVolume } from './local-paths.js'
import { importedPaths } from './path-settings.js'

export const HOME_LABEL = 'shoal.home'
/** The directory of an image of project files that has the source. An image's root does not keep its owner and mode. */
export const FILES_ROOT = 'files'

export interface MountFacts extends PathFacts {
  /** The paths that each service's image declares with VOLUME. */
  readonly imageVolumes: ReadonlyMap<string, readonly string[]>
}

/** A local path that no service writes to. */
export interface FilesSource extends OmittedFiles {
  readonly path: string
  readonly displayPath: string
  readonly fileName: string | null
  /** The mount points of the volumes inside this path. Their local contents are not sent with it. */
  readonly mountPoints: readonly MountPoint[]
  /** The repository of its images, which its mounts have as their source until a version is chosen. */
  readonly repository: string
}

/** A mount and what it has become. */
export interface ClassifiedMount {
  readonly service: string
  /** The source for messages. That of the kind `host` is the path on the node. */
  readonly shownSource: string
  /**
   * What the mount becomes. `host` is a path of one node, `system` is a path of each node, and `other` means the same
   * as on one host.
   */
  readonly kind: 'files' | 'volume' | 'anonymous' | 'host' | 'system' | 'other'
  readonly mount: Mount
}

export interface Classification {
  readonly project: Project
  readonly mounts: readonly ClassifiedMount[]
  readonly sources: readonly DataSource[]
  readonly files: readonly FilesSource[]
  /** The absolute paths of x-shoal.import_paths that services mount. */
  readonly imports: readonly string[]
}

type Translated = Omit<ClassifiedMount, 'service'>

/**
 * Decides what each mount of a project becomes in the cluster. @throws Exit with the mount's line, if a mount cannot
 * keep its meaning
 */
export function classifyMounts(declared: Project, facts: MountFacts): Classification {
  return new MountClassifier(withoutLocalDevices(declared), facts).classify()
}

/** Returns the key of the volume that keeps a service's anonymous volume. */
export const anonymousVolumeKey = (service: string, target: string): string =>
  stableName(`${service}:${cleanTarget(target)}`)

const cleanTarget = (target: string): string => resolve('/', target)
const tmpfsTargets = (service: Service): string[] =>
  (service.tmpfs ?? []).map((entry) => cleanTarget(entry.split(':')[0]!))
const isGlobal = (service: Service): boolean => service.deploy?.mode?.startsWith('global') ?? false
const hasLocalDriver = (volume: Volume): boolean => (volume.driver || 'local') === 'local'

/** Whether a volume is a directory of the daemon: it has neither a plugin nor driver options. */
export const isPlainVolume = (volume: Volume): boolean =>
  hasLocalDriver(volume) && Object.keys(volume.driver_opts ?? {}).length === 0

/** Returns the directory or block device of the host that a volume's options name, or null for any other volume. */
function deviceOf(volume: Volume | undefined): string | null {
  const device = String(volume?.driver_opts?.device ?? '')
  // A CIFS share begins with two slashes.
  return volume && hasLocalDriver(volume) && /^\/[^/]/.test(device) ? resolve(device) : null
}

/** Replaces the mounts of volumes whose `device` is a local or an imported path with bind mounts of that path. */
export function withoutLocalDevices(project: Project): Project {
  const imported = importedPaths(project)
  const isCopied = (path: string): boolean => isLocalSource(project, path) || imported.some((p) => isWithin(path, p))
  const translate = (mount: Mount): Mount => {
    const device = mount.type === 'volume' ? deviceOf(project.volumes[mount.source ?? '']) : null
    if (!device || !isCopied(device) || mount.volume?.subpath) return mount
    return { ...mount, type: 'bind', source: device, bind: {}, volume: { nocopy: mount.volume?.nocopy ?? false } }
  }
  return mapServices(project, (service) =>
    service.volumes ? { ...service, volumes: service.volumes.map(translate) } : service,
  )
}

class MountClassifier {
  readonly #paths: LocalPaths
  readonly #volumes = new Map<string, Volume>()
  readonly #sources = new Map<string, DataSource>()
  readonly #files = new Map<string, FilesSource>()
  readonly #imports = new Set<string>()

  constructor(
    private readonly project: Project,
    private readonly facts: MountFacts,
  ) {
    this.#paths = new LocalPaths(project, facts)
  }

  classify(): Classification {
    const mounts: ClassifiedMount[] = []
    const project = mapServices(this.project, (service, name) => {
      const own = this.#ofService(name, service)
      this.#requireMountPoints(service, own)
      mounts.push(...own.map((translated) => ({ ...translated, service: name })))
      return own.length > 0 ? { ...service, volumes: own.map(({ mount }) => mount) } : service
    })
    return {
      project: { ...project, volumes: { ...project.volumes, ...Object.fromEntries(this.#volumes) } },
      mounts,
      sources: [...this.#sources.values()],
      files: [...this.#files.values()],
      imports: [...this.#imports],
    }
  }

  #ofService(name: string, service: Service): Translated[] {
    const declared = service.volumes ?? []
    const targets = [...declared.map((mount) => cleanTarget(mount.target!)), ...tmpfsTargets(service)]
    const translated = declared.flatMap((mount, index): Translated | Translated[] => {
      if (mount.type === 'volume')
        return mount.source ? this.#named(service, mount) : this.#anonymous(name, mount, 'anonymous')
      if (mount.type !== 'bind') return { kind: 'other', shownSource: mount.source || mount.type!, mount }
      if (!isLocalSource(this.project, mount.source!))
        return this.#imported(service, mount, ['services', name, 'volumes', index]) ?? this.#absolute(service, mount)
      const local = this.#local(mount, targets)
      const refusal = this.#refusal(service, mount, local)
      if (refusal) throw new Exit(1, this.project.withLocation(['services', name, 'volumes', index], refusal))
      return local
    })
    const taken = new Set([...targets, ...translated.map(({ mount }) => cleanTarget(mount.target!))])
    const ofImage = [...new Set(this.facts.imageVolumes.get(name)?.map(cleanTarget))].filter((path) => !taken.has(path))
    return [
      ...translated,
      ...ofImage.sort().map((target) => this.#anonymous(name, { type: 'volume', target }, 'VOLUME')),
    ]
  }

  /** Translates the mount of a local path, and adds a mount for each volume inside that path. */
  #local(mount: Mount, targets: readonly string[]): Translated[] {
    const path = this.#paths.pathOf(mount.source!)
    const volume = this.#paths.volumeOf(path)
    const own = cleanTarget(mount.target!)
    const nested = this.#paths.volumesBelow(path).flatMap((inner) => {
      const target = join(own, relative(path, inner.path))
      const isHidden = targets.some((other) => other !== own && isWithin(other, own) && isWithin(target, other))
      return isHidden ? [] : this.#inVolume({ ...mount, target }, inner.path, inner)
    })
    return [volume ? this.#inVolume(mount, path, volume) : this.#projectFiles(mount, path), ...nested]
  }

  #refusal(service: Service, mount: Mount, translated: readonly Translated[]): string | null {
    const path = this.#paths.pathOf(mount.source!)
    const shown = this.#paths.displayPath(path)
    const type = this.facts.typeOf(path)
    const written = translated.find(({ kind }) => kind === 'volume')
    if (type === 'special')
      return `${shown} is a socket, a FIFO or a device, which cannot be sent: mount its absolute path on the nodes`
    if (type === 'missing' && !createsSource(mount) && !this.#paths.volumeOf(path)?.exists)
      return `bind source path does not exist: ${shown}: create it, or set bind.create_host_path to true`
    if (!mount.read_only && [this.project.directory, ...this.project.files].some((file) => isWithin(file, path)))
      return `${shown} contains the Compose file and is writable, as in a development setup: choose the files for production with -f, or add :ro`
    if (written && isGlobal(service))
      return `${written.shownSource} is a volume on one node, which a global service cannot mount: add :ro to all of its mounts, or use a named volume`
    if (!/^(r?private)?$/.test(mount.bind?.propagation ?? ''))
      return `a copy of ${shown} cannot have the propagation ${mount.bind!.propagation}: remove that, or mount an absolute path of a node`
    return null
  }

  #projectFiles({ target }: Mount, path: string): Translated {
    const displayPath = this.#paths.displayPath(path)
    const fileName = this.facts.typeOf(path) === 'file' ? basename(path) : null
    const repository = projectFilesRepository(this.project.name, stableName(displayPath))
    const mountPoints = this.#paths
      .volumesBelow(path)
      .map((inner) => ({ name: relative(path, inner.path), isFile: inner.isFile }))
    this.#files.set(repository, { path, displayPath, fileName, mountPoints, repository })
    const image = { subpath: join(FILES_ROOT, fileName ?? '') }
    return {
      kind: 'files',
      shownSource: displayPath,
      mount: { type: 'image', source: repository, target, read_only: true, image },
    }
  }

  #inVolume(mount: Mount, path: string, volume: PathVolume): Translated {
    const { key, displayPath, isFile } = volume
    const fileName = isFile ? basename(volume.path) : null
    if (!this.#sources.has(key)) this.#sources.set(key, { path: volume.path, displayPath, volumeKey: key, fileName })
    if (path !== volume.path && this.facts.typeOf(path) !== 'file')
      this.#require(key, 'subdirectories', relative(volume.path, path))
    this.#addVolume(key, { [PATH_LABEL]: isFile ? displayPath : `${displayPath}/` })
    const options = { nocopy: mount.volume?.nocopy ?? true, subpath: fileName ?? relative(volume.path, path) }
    return {
      kind: 'volume',
      shownSource: path === volume.path ? displayPath : this.#paths.displayPath(path),
      mount: { type: 'volume', source: key, target: mount.target, read_only: mount.read_only, volume: options },
    }
  }

  /** Adds an entry that a volume must have even if its local path lacks it. */
  #require(key: string, list: 'subdirectories' | 'placeholderFiles', name: string): void {
    const source = this.#sources.get(key)!
    this.#sources.set(key, { ...source, [list]: [...new Set([...(source[list] ?? []), name])].sort() })
  }

  /** Adds a service's mount points to the volumes that have them. If the runtime made them, that would count as a write. */
  #requireMountPoints(service: Service, translated: readonly Translated[]): void {
    const files = [...(service.configs ?? []), ...(service.secrets ?? [])].filter(({ target }) =>
      target?.startsWith('/'),
    )
    const points: { target: string; isFile: boolean; mount?: Mount }[] = [
      ...translated.map(({ mount }) => ({ target: cleanTarget(mount.target!), isFile: this.#isFile(mount), mount })),
      ...tmpfsTargets(service).map((target) => ({ target, isFile: false })),
      ...files.map(({ target }) => ({ target: cleanTarget(target!), isFile: true })),
    ].sort((a, b) => b.target.length - a.target.length)
    for (const { target, isFile, mount } of points) {
      const parent = points.find((other) => other.target !== target && isWithin(target, other.target))
      const { source = '', volume } = parent?.mount ?? {}
      // Only its node knows whether an absolute path is a file.
      if (!parent || !this.#sources.has(source) || mount?.type === 'bind') continue
      this.#require(
        source,
        isFile ? 'placeholderFiles' : 'subdirectories',
        join(volume?.subpath ?? '', relative(parent.target, target)),
      )
    }
  }

  /** Whether a translated mount is of a single local file. */
  #isFile({ source = '', volume }: Mount): boolean {
    const data = this.#sources.get(source)
    if (!data) return Boolean(this.#files.get(source)?.fileName)
    return data.fileName !== null || this.facts.typeOf(join(data.path, volume?.subpath ?? '')) === 'file'
  }

  #addVolume(key: string, labels: Readonly<Record<string, string>>): void {
    this.#volumes.set(key, { name: `${this.project.name}_${key}`, labels: { ...placementLabels(labels), ...labels } })
  }

  #anonymous(name: string, mount: Mount, shownSource: string): Translated {
    const service = this.project.services[name]!
    const isSingle = !isGlobal(service) && scaleOf(service) <= 1 && !service.deploy?.labels?.[AUTOSCALE_LABEL]
    if (!isSingle) return { kind: 'anonymous', shownSource, mount }
    const key = anonymousVolumeKey(name, mount.target!)
    this.#addVolume(key, mount.volume?.labels ?? {})
    return { kind: 'volume', shownSource, mount: { ...mount, source: key } }
  }

  #named(service: Service, mount: Mount): Translated {
    const key = mount.source!
    const volume = this.project.volumes[key] ?? {}
    const device = deviceOf(volume)
    if (device) return { kind: isGlobal(service) ? 'system' : 'host', shownSource: device, mount }
    const translated: Translated = { kind: 'volume', shownSource: key, mount }
    const uses = this.#uses((other) => other.type === 'volume' && other.source === key)
    if (!isPlainVolume(volume) || uses.some((use) => isGlobal(use.service))) return translated
    if (volume.external) {
      // Other stacks may use it, so it stays out of the group. An unknown one has a plugin or driver options.
      const known = this.facts.volumes.get(volume.name!)
      if (!known) return translated
      const labels = { [HOME_LABEL]: known[HOME_LABEL] ?? 'one', ...mount.volume?.labels }
      return { ...translated, mount: { ...mount, volume: { ...mount.volume, labels } } }
    }
    const given = Object.assign({}, volume.labels, ...uses.map((use) => use.mount.volume?.labels))
    this.#volumes.set(key, { ...volume, labels: { ...placementLabels(given), ...volume.labels } })
    return translated
  }

  /** Translates the mount of an absolute path in x-shoal.import_paths; null for any other. */
  #imported(service: Service, mount: Mount, location: readonly (string | number)[]): Translated | null {
    const path = resolve('/', mount.source!)
    const root = importedPaths(this.project).find((other) => overlap(path, other))
    if (!root || isSystemMount(path)) return null
    const refuse = (why: string): Exit => new Exit(1, this.project.withLocation(location, why))
    if (!isWithin(path, root)) throw refuse(`${path} contains ${root}, which becomes a volume: import ${path} instead`)
    if (isGlobal(service))
      throw refuse(`${root} becomes a volume on one node, which a global service cannot mount: do not import it`)
    if (!/^(r?private)?$/.test(mount.bind?.propagation ?? ''))
      throw refuse(`a copy of ${root} cannot have the propagation ${mount.bind!.propagation}: do not import it`)
    const key = stableName(root)
    this.#imports.add(root)
    this.#addVolume(key, { [HOST_PATH_LABEL]: `${root}/` })
    const volume = { nocopy: true, subpath: relative(root, path) }
    return {
      kind: 'volume',
      shownSource: path,
      mount: { type: 'volume', source: key, target: mount.target, read_only: mount.read_only, volume },
    }
  }

  #absolute(service: Service, mount: Mount): Translated {
    const path = mount.source!.startsWith('/') ? resolve(mount.source!) : mount.source!
    const isOnEachNode = isGlobal(service) || (isSystemMount(path) && !this.#isSharedDirectory(path))
    // A directory in a socket's place would keep its server from starting.
    const bind = { ...mount.bind, create_host_path: createsSource(mount) && !isSocketPath(path) }
    return { kind: isOnEachNode ? 'system' : 'host', shownSource: path, mount: { ...mount, bind } }
  }

  /** Whether services exchange files through a directory of their own below /tmp or /run. */
  #isSharedDirectory(path: string): boolean {
    if (!/^\/(tmp|run|var\/run|dev\/shm)\/./.test(path) || isSocketPath(path)) return false
    const uses = this.#uses(({ type, source }) => type === 'bind' && overlap(path, resolve(source!)))
    return new Set(uses.map((use) => use.service)).size > 1 && uses.some((use) => !use.mount.read_only)
  }

  #uses(matches: (mount: Mount) => boolean): { service: Service; mount: Mount }[] {
    return Object.values(this.project.services).flatMap((service) =>
      (service.volumes ?? []).filter(matches).map((mount) => ({ service, mount })),
    )
  }
}

/** Whether Compose creates a missing source. The long syntax does only with a `bind` section. */
const createsSource = ({ bind }: Mount): boolean => bind !== undefined && bind.create_host_path !== false

/**
 * Returns the labels that put a volume into the project's group, or only give it a home if its own labels rule that
 * out.
 */
function placementLabels(given: Readonly<Record<string, string>>): Record<string, string> {
  if (given[HOME_LABEL] === 'none') return {}
  if (GROUP_LABEL in given) return given[GROUP_LABEL] === 'none' ? { [HOME_LABEL]: 'one' } : {}
  // The members of a group have one size, standby and backup schedule.
  return Object.keys(given).some(isSharedLabel) ? { [HOME_LABEL]: 'one' } : { [GROUP_LABEL]: DATA_GROUP }
}
