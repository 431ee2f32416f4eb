import { mkdir, rm } from 'node:fs/promises'
import { join, posix } from 'node:path'
import { type Clock, internal, isListening, unimplemented } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { type ContainerRuntime, cgroupBelow, isExitRecord, type LiveContainer } from '../../runtime/index.js'
import type { HostMounts } from '../context.js'
import { deviceNumber, type HostInfo, hostDevices, mappedDevices } from '../host-info.js'
import { resolveInRoot } from '../mounts/resolve-in-root.js'
import { effectiveCapabilities } from '../spec/capabilities.js'
import { generateSpec, type NamespaceSource } from '../spec/index.js'
import type { SpecMount } from '../spec/mounts.js'
import { NO_LABELS } from '../spec/selinux-labels.js'
import { checkRunnable, type PluginConfig, type PluginMount, type PluginSettings } from './config.js'

/** mount(2) */
const MS_BIND = 4096
const MS_REC = 16384
const MS_SHARED = 1 << 20
/** umount2(2) */
const MNT_DETACH = 2

/** Interfaces that dockerd would call and this engine does not. A plugin that is never asked must not seem to work. */
const UNSUPPORTED_TYPES = /^docker\.(graphdriver|ipamdriver|metricscollector|networkdriver)\//

const SOCKET_POLL_INTERVAL_MS = 20
const STOP_TIMEOUT_MS = 10_000
const LOG_BYTES = 1024 * 1024

/** How plugins are run. */
export interface PluginProcessOptions {
  readonly execRoot: string
  readonly cgroupParent: string
  /** The path of the default runtime, if one was set. It runs plugins too. */
  readonly runtime: () => Promise<string | null>
}

/** What running plugins needs of the engine. */
export interface PluginProcessModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly runtime: ContainerRuntime
  readonly mounts: HostMounts
  readonly facts: HostInfo
}

/** What is needed to run a plugin. */
export interface PluginToRun {
  readonly id: string
  readonly name: string
  /** The plugin's directory in the data root. */
  readonly dir: string
  readonly rootfs: string
  readonly config: PluginConfig
  readonly settings: PluginSettings
}

/** Runs plugins as containers: OCI spec, directories shared with the host, start and stop. */
export class PluginProcesses {
  constructor(
    private readonly options: PluginProcessOptions,
    private readonly deps: PluginProcessModules,
  ) {}

  /** Named by a part of the id, since the path of a unix socket can have 108 bytes only. */
  socketDir(id: string): string {
    return join(this.options.execRoot, 'plugins', id.slice(0, 16))
  }

  socket(p: PluginToRun): string {
    return join(this.socketDir(p.id), p.config.Interface.Socket)
  }

  propagated(p: PluginToRun): string {
    return join(p.dir, 'propagated-mount')
  }

  /**
   * Maps a path returned by the plugin to the host. Symlinks resolve as inside the plugin, and never escape its rootfs.
   */
  hostPath(p: PluginToRun, path: string): Promise<string> {
    const inside = p.config.PropagatedMount.replace(/\/+$/, '')
    const clean = posix.normalize(`/${path}`)
    if (inside !== '' && (clean === inside || clean.startsWith(`${inside}/`)))
      return resolveInRoot(this.propagated(p), clean.slice(inside.length) || '/')
    return resolveInRoot(p.rootfs, clean)
  }

  /** Starts a plugin, and waits until it answers on its socket. If it does not, nothing of it is left. */
  async launch(p: PluginToRun, timeoutMs: number): Promise<LiveContainer> {
    const spec = await this.#ociSpec(p)
    try {
      await rm(this.socketDir(p.id), { recursive: true, force: true })
      await mkdir(this.socketDir(p.id), { recursive: true, mode: 0o700 })
      await this.#openPropagated(p)
      const live = await this.deps.runtime.create({
        id: p.id,
        spec,
        rootfs: null,
        tty: false,
        stdin: false,
        stdinOnce: false,
        log: {
          driver: 'json-file',
          path: join(p.dir, 'plugin.log'),
          maxSizeBytes: LOG_BYTES,
          maxFiles: 2,
          mode: 'blocking',
          bufferBytes: LOG_BYTES,
          extra: null,
        },
        cgroup: this.#cgroup(p),
        seccomp: null,
        initPath: null,
        runtime: await this.options.runtime(),
      })
      await live.start()
      await this.#waitForSocket(p, live, timeoutMs)
      return live
    } catch (caught) {
      await this.remove(p)
      throw caught
    }
  }

  async adopt(p: PluginToRun): Promise<LiveContainer | null> {
    const found = await this.deps.runtime.adopt(p.id)
    return found === null || isExitRecord(found) ? null : found
  }

  /** Sends SIGTERM, and SIGKILL if the plugin does not end. */
  async stop(p: PluginToRun, live: LiveContainer): Promise<void> {
    const ended = live.exited
    await live.signal(15).catch(() => {}) // it may have just ended
    const late = new AbortController()
    const isGone = await Promise.race([
      ended.then(() => true),
      this.deps.clock.sleep(STOP_TIMEOUT_MS, late.signal).then(
        () => false,
        () => true,
      ),
    ])
    late.abort()
    if (!isGone) this.deps.logger.warn('plugin did not exit after SIGTERM; killing it', { plugin: p.name })
    await this.remove(p)
  }

  /** Kills what is still running, and removes everything that a run has made. */
  async remove(p: Pick<PluginToRun, 'id' | 'dir'>): Promise<void> {
    await this.deps.runtime.delete(p.id)
    await rm(this.socketDir(p.id), { recursive: true, force: true })
    // This includes everything that the plugin mounted below. A busy mount is detached, and disappears with its last
    // user.
    await this.deps.mounts.umount(join(p.dir, 'propagated-mount'), MNT_DETACH).catch((caught: unknown) => {
      // Nothing is mounted there.
      if (!['EINVAL', 'ENOENT'].includes((caught as NodeJS.ErrnoException).code ?? '')) throw caught
    })
  }

  /** Creates an rshared mount, so that the plugin's mounts propagate to the host. */
  async #openPropagated(p: PluginToRun): Promise<void> {
    if (p.config.PropagatedMount === '') return
    const path = this.propagated(p)
    await mkdir(path, { recursive: true, mode: 0o755 })
    await this.deps.mounts.mount({ source: path, target: path, type: '', flags: MS_BIND | MS_REC, data: '' })
    await this.deps.mounts.mount({ source: '', target: path, type: '', flags: MS_SHARED | MS_REC, data: '' })
  }

  #cgroup(p: PluginToRun): string {
    return cgroupBelow(this.options.cgroupParent, `plugin-${p.id.slice(0, 16)}`)
  }

  async #ociSpec(p: PluginToRun): Promise<Record<string, unknown>> {
    const { config, settings } = p
    checkRunnable(config)
    for (const type of config.Interface.Types)
      if (UNSUPPORTED_TYPES.test(type))
        throw unimplemented('pluginType', `plugin ${p.name} implements ${type}, which is not supported`, {
          type,
        })
    const devices = config.Linux.AllowAllDevices
      ? await hostDevices()
      : (
          await Promise.all(
            settings.Devices.filter((d) => d.Path).map((d) =>
              mappedDevices({ PathOnHost: d.Path!, PathInContainer: d.Path!, CgroupPermissions: 'rwm' }),
            ),
          )
        ).flat()
    const bind = (source: string, destination: string, propagation = 'rprivate', rw = true): SpecMount => ({
      type: 'bind',
      source,
      destination,
      rw,
      propagation,
      recursive: true,
      options: [],
    })
    const own = (shared: boolean): NamespaceSource => (shared ? 'host' : 'private')
    const [program, ...args] = config.Entrypoint
    const spec = generateSpec({
      id: p.id,
      config: { Env: [...settings.Env], WorkingDir: config.WorkDir },
      host: {},
      path: program!,
      args: [...args, ...settings.Args],
      hostname: p.id.slice(0, 12),
      user: { uid: config.User.UID ?? 0, gid: config.User.GID ?? 0, additionalGids: [], home: '/' },
      capabilities: effectiveCapabilities({
        add: config.Linux.Capabilities ?? [],
        drop: [],
        privileged: false,
        bounding: this.deps.facts.boundingCapabilities,
      }),
      noNewPrivileges: false,
      // dockerd gives plugins no profile either, since they have to mount.
      apparmor: '',
      labels: NO_LABELS,
      writableCgroups: false,
      rootPath: p.rootfs,
      cgroupsPath: this.#cgroup(p),
      mounts: [
        bind(this.socketDir(p.id), '/run/docker/plugins'),
        ...(config.PropagatedMount ? [bind(this.propagated(p), config.PropagatedMount, 'rshared')] : []),
        ...(config.Network.Type === 'host'
          ? [bind('/etc/hosts', '/etc/hosts'), bind('/etc/resolv.conf', '/etc/resolv.conf')]
          : []),
        // Mounts whose source users may set, and nobody has set, are left out. vieux/sshfs has such a mount for its
        // key.
        ...settings.Mounts.filter((m) => m.Type !== 'bind' || m.Source).map(mountOf),
      ],
      files: null,
      devices,
      deviceNumber,
      namespaces: {
        network: own(config.Network.Type === 'host'),
        pid: own(config.PidHost),
        ipc: own(config.IpcHost),
        uts: 'private',
        cgroup: 'host',
      },
      links: [],
      shmSource: config.IpcHost ? '/dev/shm' : null,
      hostHasMqueue: this.deps.facts.hasMqueue,
      defaultUlimits: [],
    })
    if (config.Linux.AllowAllDevices) {
      const linux = spec.linux as { resources: Record<string, unknown> }
      linux.resources.devices = [{ allow: true, access: 'rwm' }]
    }
    return spec
  }

  async #waitForSocket(p: PluginToRun, live: LiveContainer, timeoutMs: number): Promise<void> {
    const deadline = this.deps.clock.monotonic() + timeoutMs
    let ended: { readonly exitCode: number } | null = null
    void live.exited.then((exit) => {
      ended = exit
    })
    for (;;) {
      if (await isListening(this.socket(p))) return
      const logHint = `its output is in ${join(p.dir, 'plugin.log')}`
      if (ended)
        throw internal(
          'pluginEnded',
          `plugin ${p.name} exited with status ${(ended as { exitCode: number }).exitCode} before listening on its socket; ${logHint}`,
        )
      if (this.deps.clock.monotonic() > deadline)
        throw internal(
          'pluginSilent',
          `plugin ${p.name} did not listen on ${p.config.Interface.Socket} within ${Math.round(timeoutMs / 1000)} s; ${logHint}`,
        )
      await this.deps.clock.sleep(SOCKET_POLL_INTERVAL_MS)
    }
  }
}

function mountOf(m: PluginMount): SpecMount {
  const options = m.Options ?? []
  const propagation = options.find((o) => /^r?(shared|slave|private)$/.test(o))
  return {
    type: m.Type === 'tmpfs' ? 'tmpfs' : 'bind',
    source: m.Type === 'tmpfs' ? '' : m.Source!,
    destination: m.Destination,
    rw: !options.includes('ro'),
    propagation: m.Type === 'tmpfs' ? '' : (propagation ?? 'rprivate'),
    recursive: !options.includes('bind'),
    options: m.Type === 'tmpfs' ? options : [],
  }
}
