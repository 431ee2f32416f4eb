import { chown, mkdir, readdir, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { hostIdOf, invalid, newHexId, unimplemented } from '../../common/index.js'
import { cgroupSupport } from '../../host-check/index.js'
import { connectInNamespace, type Sandbox } from '../../overlay/index.js'
import { cgroupBelow, defaultSeccompProfile, type LiveContainer } from '../../runtime/index.js'
import type { HostConfig } from '../api-types.js'
import { dropUnsupportedLimits } from '../container/unsupported-limits.js'
import type { EngineContext } from '../context.js'
import {
  BUILD_OOM_SCORE_ADJ,
  type BuildCommand,
  type BuildCommandExit,
  type BuildLimits,
  type BuildNetwork,
  type EngineOptions,
} from '../contract.js'
import { deviceNumber } from '../host-info.js'
import { staticAddresses } from '../network/endpoints.js'
import { runtimeProgram } from '../process/oci-runtime.js'
import { buildCommandError } from '../process/start-error.js'
import { UndoList } from '../rollback.js'
import { labelsFor } from '../security/label-options.js'
import { withoutPreallocation } from '../security/preallocation.js'
import { parseSecurity } from '../security/security-options.js'
import { checkMapped, createUserNamespace, type UserNamespace } from '../security/user-namespace.js'
import { effectiveCapabilities } from '../spec/capabilities.js'
import { generateSpec } from '../spec/index.js'
import type { OciMount } from '../spec/mounts.js'
import { resolveUser } from '../spec/user.js'
import { deployerBuildsParent, limitDeployerBuilds, sharedLimitHits } from './build-cgroup.js'
import { allSettled } from './launch.js'

/** BuildKit's name, which users see in their prompts and logs. */
const HOSTNAME = 'buildkitsandbox'

/** The directory of running build commands. It identifies run directories without a container. */
const filesRoot = (options: Pick<EngineOptions, 'execRoot'>): string => join(options.execRoot, 'build')

/** Runs the command to completion, and kills it if the signal aborts. Everything is cleaned up when this settles. */
export async function runBuildCommand(
  ctx: EngineContext,
  command: BuildCommand,
  o: { readonly onOutput: (stream: 'stdout' | 'stderr', data: Uint8Array) => void; readonly signal: AbortSignal },
): Promise<BuildCommandExit> {
  o.signal.throwIfAborted()
  const { id, dir, undo } = await createDirectory(ctx)
  try {
    const live = await start(ctx, command, { id, dir, undo })
    const { cgroupParent } = ctx.options
    const { limits } = command
    if (limits) await limitDeployerBuilds(cgroupParent, limits.sharedMemoryBytes)
    const hitsBefore = limits ? await sharedLimitHits(cgroupParent) : 0
    const kill = (): void => void live.signal(9, { all: true }).catch(() => {}) // it may have just ended
    o.signal.addEventListener('abort', kill)
    try {
      const { output } = await live.attach({ stdin: false, stdout: true, stderr: true })
      o.signal.throwIfAborted()
      await live.start()
      if (o.signal.aborted) kill()
      for await (const { stream, data } of output) o.onOutput(stream, data)
      const { exitCode, oomKilled, oomBelowLimit } = await live.exited
      o.signal.throwIfAborted()
      if (!oomKilled) return { exitCode }
      if (!limits) return { exitCode, exhausted: 'host' }
      if (!oomBelowLimit) return { exitCode, exhausted: 'own' }
      return { exitCode, exhausted: (await sharedLimitHits(cgroupParent)) > hitsBefore ? 'shared' : 'host' }
    } finally {
      o.signal.removeEventListener('abort', kill)
    }
  } catch (caught) {
    o.signal.throwIfAborted()
    throw buildCommandError(caught, command.args[0] ?? '')
  } finally {
    await undo.run()
  }
}

type CommandContext = { readonly id: string; readonly dir: string; readonly undo: UndoList }

async function createDirectory(ctx: EngineContext): Promise<CommandContext> {
  const id = newHexId()
  const undo = new UndoList(ctx.logger, { command: id })
  const dir = join(filesRoot(ctx.options), id)
  await mkdir(dir, { recursive: true, mode: 0o700 })
  undo.add('files', () => rm(dir, { recursive: true, force: true }))
  return { id, dir, undo }
}

/** Implements `Engine.openBuildNetwork`. */
export async function openBuildNetwork(ctx: EngineContext, stack: string): Promise<BuildNetwork> {
  const place = await createDirectory(ctx)
  try {
    const { netnsPath } = await createSandbox(ctx, { network: 'default', extraHosts: [], stack }, place)
    return {
      connect: (address, port) => connectInNamespace(netnsPath!, address, port),
      [Symbol.asyncDispose]: async () => void (await place.undo.run()),
    }
  } catch (caught) {
    await place.undo.run()
    throw caught
  }
}

/** Creates the network namespace, and attaches it to the default network. With `stack`, the stack's network policy applies. */
async function createSandbox(
  ctx: EngineContext,
  wanted: Pick<BuildCommand, 'network' | 'extraHosts' | 'hostname'> & { readonly stack: string | undefined },
  { id, dir, undo }: CommandContext,
  users?: string,
): Promise<Sandbox> {
  const { options, networks } = ctx
  const { stack, extraHosts, hostname = HOSTNAME } = wanted
  if (stack !== undefined) {
    undo.add('owner', async () => networks.forgetSandboxOwner(id))
    await networks.setSandboxOwner(id, { serviceId: '', stack, isBuild: true })
  }
  undo.add('network', () => networks.deleteSandbox(id))
  // A daemon without a default network has none for builds either.
  const network = options.defaults?.network || 'bridge'
  const mode = wanted.network === 'default' ? (network === 'none' ? 'none' : 'private') : wanted.network
  const name = `build-${id.slice(0, 12)}`
  const sandbox = await networks.createSandbox(
    { id, name, hostname, domainname: '', mode, dns: options.dns, extraHosts, sysctls: {}, filesDir: dir },
    users,
  )
  if (mode === 'private') {
    const record = networks.findNetwork(network)
    await networks.join(id, record.id, { aliases: [], reservedAddresses: staticAddresses(ctx, record) })
  }
  return sandbox
}

/** Returns the limits as those of a container. @throws unimplemented `noMemoryLimit` */
function resourcesOf({ memoryBytes, nanoCpus }: BuildLimits): HostConfig {
  const host: HostConfig = { Memory: memoryBytes, MemorySwap: memoryBytes, NanoCpus: nanoCpus }
  dropUnsupportedLimits(host, cgroupSupport)
  if (host.Memory) return host
  throw unimplemented(
    'noMemoryLimit',
    "this host cannot limit the memory of a deployer's build: ask an admin to enable the cgroup controller memory",
  )
}

/** Returns the seccomp profile of a deployer's command. Preallocation would fill the disk between two checks of its limit. */
function deployerProfile(given: 'default' | 'unconfined' | object, capabilities: readonly string[]): object {
  if (given === 'unconfined') return withoutPreallocation(null)
  return withoutPreallocation(given === 'default' ? defaultSeccompProfile(capabilities) : given)
}

/** Starts the command; with `userns-remap` in a user namespace, as containers. */
async function start(ctx: EngineContext, command: BuildCommand, place: CommandContext): Promise<LiveContainer> {
  const { users } = ctx.options
  if (!users) return startAs(ctx, command, place, null)
  if (command.network === 'host')
    throw invalid(
      'hostNetwork',
      "cannot share the host's network namespace when user namespaces are enabled (userns-remap): leave --network=host out",
    )
  const own = await createUserNamespace(ctx, users)
  try {
    return await startAs(ctx, command, place, own)
  } finally {
    await own.close()
  }
}

/**
 * Files on disk get an idmapped mount. Those that the engine created for this command are on tmpfs, which cannot be
 * idmapped before Linux 6.3, so they are chowned to the mapped ids.
 */
async function mountFor(mount: OciMount, users: UserNamespace, execRoot: string): Promise<OciMount> {
  if (mount.type === 'overlay')
    throw unimplemented(
      'writableBind',
      `RUN --mount=type=bind,rw (${mount.destination}) is not supported with userns-remap: omit rw, or copy the files`,
    )
  if (mount.type !== 'bind') return mount
  const { destination, type, source } = mount
  const options = mount.options.filter((o) => o !== 'idmap')
  if (!source.startsWith(`${execRoot}/`))
    return {
      destination,
      type,
      source,
      options: [...options, 'idmap'],
      uidMappings: users.uids,
      gidMappings: users.gids,
    }
  const { uid, gid } = await stat(source)
  await chown(source, hostIdOf(users.uids, uid) ?? uid, hostIdOf(users.gids, gid) ?? gid)
  return { destination, type, source, options }
}

async function startAs(
  ctx: EngineContext,
  command: BuildCommand,
  place: CommandContext,
  users: UserNamespace | null,
): Promise<LiveContainer> {
  const { options, facts } = ctx
  const { id, dir, undo } = place
  const capabilities = effectiveCapabilities({
    add: [],
    drop: [],
    privileged: false,
    bounding: facts.boundingCapabilities,
  })
  const security = parseSecurity({}, options.defaults)
  const profile = command.limits ? deployerProfile(security.seccomp, capabilities) : security.seccomp
  const [sandbox, accounts, seccomp, apparmor, runtime] = await allSettled([
    createSandbox(ctx, { ...command, stack: command.limits?.stack }, place, users?.path),
    ctx.accounts.get(command.rootfs),
    ctx.seccomp.filter(profile, capabilities),
    ctx.apparmor.profileFor('', false),
    runtimeProgram(options.defaultRuntime, options),
  ])
  // Bind sources have the host's labels and are shared with other builds, so they cannot get a private label.
  const labels = labelsFor(ctx, { SecurityOpt: command.mounts.length > 0 ? ['label=disable'] : [] })
  const files = { hosts: join(dir, 'hosts'), hostname: join(dir, 'hostname'), resolvConf: join(dir, 'resolv.conf') }
  await ctx.selinux.relabel(Object.values(files), labels.mount, false)
  const parent = command.limits ? deployerBuildsParent(options.cgroupParent) : options.cgroupParent
  const cgroup = cgroupBelow(command.cgroupParent || parent, id)
  const [path, ...args] = command.args
  const user = resolveUser({ user: command.user, groupAdd: [], ...accounts })
  if (users) checkMapped(users, user)
  const spec = generateSpec({
    id,
    // As in BuildKit, HOSTNAME is not set for build commands.
    config: { Env: ['HOSTNAME', ...command.env], WorkingDir: command.workingDir },
    host: {
      ...(command.limits && resourcesOf(command.limits)),
      ...(command.shmBytes ? { ShmSize: command.shmBytes } : {}),
      OomScoreAdj: BUILD_OOM_SCORE_ADJ,
      PidsLimit: options.reservation?.pidsLimit ?? null,
      Ulimits: command.ulimits.map((u) => ({ Name: u.name, Soft: u.soft, Hard: u.hard })),
    },
    path: path!,
    args,
    hostname: command.hostname ?? HOSTNAME,
    links: [],
    user,
    capabilities,
    noNewPrivileges: security.noNewPrivileges,
    apparmor,
    labels,
    writableCgroups: false,
    rootPath: join(options.execRoot, 'rootfs'),
    cgroupsPath: cgroup,
    mounts: [],
    files,
    devices: [],
    deviceNumber,
    namespaces: {
      network: sandbox.netnsPath ? { path: sandbox.netnsPath } : 'host',
      pid: 'private',
      ipc: 'private',
      uts: 'private',
      cgroup: facts.cgroupVersion === 2 ? 'private' : 'host',
    },
    users,
    shmSource: null,
    hostHasMqueue: facts.hasMqueue,
    defaultUlimits: options.defaultUlimits,
  })
  const mounts = [...(spec.mounts as OciMount[]), ...(command.mounts as OciMount[])]
  spec.mounts = users ? await Promise.all(mounts.map((m) => mountFor(m, users, options.execRoot))) : mounts
  if (runtime && profile !== 'unconfined') {
    const linux = spec.linux as Record<string, unknown>
    linux.seccomp = profile === 'default' ? defaultSeccompProfile(capabilities) : profile
  }
  undo.add('shim', () => ctx.runtime.delete(id))
  return ctx.runtime.create({
    id,
    spec,
    rootfs: command.rootfs,
    mountLabel: labels.mount,
    users,
    tty: false,
    stdin: false,
    stdinOnce: false,
    log: null,
    cgroup,
    seccomp,
    initPath: null,
    runtime,
  })
}

/** Kills build commands left over from a killed daemon. */
export async function killBuildCommands(ctx: EngineContext): Promise<void> {
  const root = filesRoot(ctx.options)
  const ids = await readdir(root).catch((caught: NodeJS.ErrnoException) => {
    if (caught.code === 'ENOENT') return []
    throw caught
  })
  await Promise.all(ids.map((id) => ctx.runtime.delete(id)))
  await rm(root, { recursive: true, force: true })
}
