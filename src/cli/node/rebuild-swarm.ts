// `backup rebuild` starts a swarm from a backup target: on the current daemon, or on a new host that it sets up over SSH.
import type { Api } from '../api.js'
import { AT_HELP, parseAt, readSecretFile } from '../backup/input.js'
import { waitForTarget } from '../backup/waiting.js'
import { type Cli, type Command, Exit } from '../command.js'
import { saveManager } from '../context/swarm.js'
import { showProgress } from '../progress.js'
import { PACKAGE_HELP } from './add.js'
import { isInSwarm, type SwarmJson } from './existing-swarm.js'
import {
  checkSetupFlags,
  type Host,
  inspectHosts,
  installOnHosts,
  onEach,
  otherHostOfContext,
  RESUME,
  requireSystemd,
  type SetupFlags,
  switchContext,
} from './host-setup.js'
import { parseAdvertiseFlags } from './preflight/advertise-flag.js'
import { advertiseArgument, errorsOf, makePlan } from './preflight/plan.js'
import { preflightCheck, UNCHANGED } from './preflight-check.js'

interface Flags extends Partial<SetupFlags> {
  readonly keyFile?: string
  readonly credentialsFile?: string
  readonly at?: string
  readonly volumes: boolean
  readonly readOnly?: boolean
  readonly listenAddr: string
  readonly advertiseAddr: string
  readonly dataPathAddr: string
}

/** The body of `POST /shoal/backups/rebuild`. */
interface RebuildRequest {
  readonly Location: string
  readonly Key: string
  readonly Credentials: string | undefined
  readonly At: string | undefined
  readonly NoVolumes: boolean
  readonly ReadOnly: boolean | undefined
  readonly ListenAddr: string
  readonly AdvertiseAddr: string
  readonly DataPathAddr: string
}

const DEFAULT_LISTEN_ADDRESS = '0.0.0.0:2377'
/** The flags that apply only if a host is given. */
const HOST_FLAGS = ['dependencies', 'name', 'package', 'use'] as const
const NEXT_STEPS =
  '\nAdd hosts with "shoal node add" or "shoal swarm join-token". The old nodes are shown as down in "shoal node ls".\n'

export function registerRebuild(parent: Command, cli: Cli): void {
  parent
    .command('rebuild')
    .description('Start a one-manager swarm from a backup target, and restore its images and volumes')
    .argument('<location>', "the target's directory or S3 URL")
    .argument('[user@host]', 'a new host, on which to install Shoal over ssh; by default the current daemon rebuilds')
    .option('--advertise-addr <address>', 'advertised address or interface', '')
    .option('--at <time>', AT_HELP)
    .option('--credentials-file <file>', 'file with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY')
    .option('--data-path-addr <address>', 'address or interface of container traffic', '')
    .option('--dependencies', 'install HAProxy, restic and btrfs-progs on the host (default true)')
    .option('--key-file <file>', 'file with the key of the target ("-" for standard input); required')
    .option('--listen-addr <address>', 'address to listen on', DEFAULT_LISTEN_ADDRESS)
    .option('--name <context>', "name of the host's context (default: swarm; with --read-only: rehearsal)")
    .option('--no-volumes', "restore only the swarm's state, since the nodes still have their volumes")
    .option('--package <file>', PACKAGE_HELP)
    .option('--read-only', 'rehearse: the new swarm writes no backups, and its services cannot connect to the outside')
    .option('--use', "make the host's context the current one of shoal (default true, except with --read-only)")
    .action(async (location: string, host: string | undefined, f: Flags) => {
      if (host === undefined) {
        const flag = HOST_FLAGS.find((name) => f[name] !== undefined)
        if (flag) throw new Exit(1, `--${flag} applies only to a rebuild over SSH: add USER@HOST after the location`)
        const request = await readRequest(location, f)
        await rebuild(cli, await cli.api(), request)
      } else {
        // A rehearsal runs beside the real swarm, which keeps its context.
        const setup = { ...f, name: f.name ?? (f.readOnly ? 'rehearsal' : 'swarm'), use: f.use ?? !f.readOnly }
        checkSetupFlags(parent, setup)
        await rebuildOverSsh(cli, host, await readRequest(location, f), setup)
      }
      cli.out(NEXT_STEPS)
    })
}

async function readRequest(location: string, f: Flags): Promise<RebuildRequest> {
  if (f.keyFile === undefined) throw new Exit(1, 'a rebuild needs the key of the target: use --key-file FILE')
  if (f.keyFile === '-' && f.credentialsFile === '-') throw new Exit(1, 'only one file can be standard input')
  return {
    Location: location,
    Key: await readSecretFile(f.keyFile, '--key-file'),
    Credentials: f.credentialsFile && (await readSecretFile(f.credentialsFile, '--credentials-file')),
    At: await parseAt(f.at),
    NoVolumes: !f.volumes,
    ReadOnly: f.readOnly,
    ListenAddr: f.listenAddr,
    AdvertiseAddr: f.advertiseAddr,
    DataPathAddr: f.dataPathAddr,
  }
}

async function rebuild(cli: Cli, api: Api, body: RebuildRequest): Promise<void> {
  const response = api.stream('POST', '/shoal/backups/rebuild', { body })
  await showProgress(cli, await waitForTarget(cli, response), { quiet: false })
}

/** Checks the host, installs Shoal and its dependencies there, rebuilds the swarm, and saves its context. */
async function rebuildOverSsh(cli: Cli, name: string, request: RebuildRequest, f: SetupFlags): Promise<void> {
  if (request.ListenAddr !== DEFAULT_LISTEN_ADDRESS && request.AdvertiseAddr === '')
    throw new Exit(1, `--listen-addr ${request.ListenAddr} needs --advertise-addr too, since a host is given`)
  const given = parseAdvertiseFlags(request.AdvertiseAddr ? [request.AdvertiseAddr] : [], [name])
  const hosts = await inspectHosts(cli, [name], f)
  const host = hosts[0]!
  await onEach(hosts, UNCHANGED, async () => checkHost(host))
  const other = request.ReadOnly ? otherHostOfContext(f.name, undefined, hosts) : undefined
  if (other !== undefined) throw new Exit(1, `context "${f.name}" exists, for ${other}: choose another --name`)
  const AdvertiseAddr = await chooseAddress(cli, host, given, f)

  // Only the installed programs can read the backup, so the host gets what either data path needs.
  await installOnHosts(hosts, f, 'wireguard')
  try {
    await rebuild(cli, host.remote.api, { ...request, AdvertiseAddr })
  } catch (e) {
    const swarmId = await readSwarmId(host).catch(() => undefined)
    if (swarmId === undefined) throw new Exit(1, `${name}: ${(e as Error).message}\n${RESUME}`)
    // The swarm exists, and only a volume, an image or a project has not returned. The operator needs the context to see why.
    await saveContext(cli, host, swarmId, f).catch(({ message }: Error) => cli.err(`WARNING: ${message}\n`))
    throw e
  }
  await saveContext(cli, host, await readSwarmId(host), f)
}

function checkHost({ remote, state }: Host): void {
  requireSystemd(state)
  if (isInSwarm(state))
    throw new Error(
      `is in a swarm already: rebuild on a new host. If an interrupted rebuild has created that swarm, save a new context with "shoal swarm create --name NAME ${remote.name}", and see "shoal status"`,
    )
}

/** Runs the preflight check of `swarm create`, prints its warnings, and returns the address to advertise. */
async function chooseAddress(cli: Cli, host: Host, given: ReadonlyMap<string, string>, f: SetupFlags): Promise<string> {
  const found = await preflightCheck(cli, [host], {
    role: 'manager',
    given,
    swarm: null,
    networkCheck: undefined,
    installsDependencies: f.dependencies !== false,
  })
  // The daemon refuses the backup if that needs WireGuard and the host has none.
  const hosts = found.hosts.map((h) => ({ ...h, lacksWireGuard: false }))
  const plan = makePlan({
    ...found,
    hosts,
    dataPath: 'wireguard',
    allowsClearText: false,
    mtu: undefined,
    isNewSwarm: false,
  })
  const errors = errorsOf(plan).map(({ message }) => message)
  if (errors.length > 0) throw new Exit(1, [...errors, UNCHANGED].join('\n'))
  for (const { message } of plan.problems) cli.err(`WARNING: ${message}\n`)
  return advertiseArgument(plan, host.remote.name) ?? ''
}

/** Returns the ID of the swarm that the host manages. @throws if it manages none */
const readSwarmId = async ({ remote }: Host): Promise<string> => (await remote.api.get<SwarmJson>('/swarm')).ID

/** Saves the context without the old managers. They have the same swarm ID, so a failover would use them if they return. */
async function saveContext(cli: Cli, host: Host, swarmId: string, f: SetupFlags): Promise<void> {
  const other = otherHostOfContext(f.name, swarmId, [host])
  if (other !== undefined)
    throw new Exit(
      1,
      `the swarm runs on ${host.remote.name}, but the context "${f.name}" belongs to another one, at ${other}: save a new context with "shoal swarm create --name NAME ${host.remote.name}"`,
    )
  saveManager(f.name, { swarmId, url: await host.remote.prepareContext(), isOnlyManager: true })
  switchContext(cli, f)
}
