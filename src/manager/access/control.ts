import { isIP } from 'node:net'
import type * as grpc from '@grpc/grpc-js'
import {
  type AccessListener,
  AccessResponse,
  AccessState,
  type EnableAccessRequest,
  NodeState,
  type User,
  UserRequest,
  UserResponse,
  Users,
} from '#proto'
import { hostOf, joinHostPort } from '../../common/host-port.js'
import { conflict, invalid, unavailable } from '../../common/index.js'
import { keyFingerprint } from '../../common/key-fingerprint.js'
import type { RootKeyPair } from '../ca/index.js'
import type { ApiModules } from '../feature/index.js'
import { LeaderCalls } from '../leader/index.js'
import { hostnameOf, withFormerAdmins } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { createUserCa, issueServer, parsePublicKey, signUser } from './certificates.js'
import { UserDirectory } from './directory.js'
import { managerListeners } from './problems.js'
import { wasRemoved, withNewSshName, withRemovedName } from './ssh-names.js'
import { findUser, newUser, updatedUser } from './users.js'

const DEFAULT_PORT = 2376
const NAMES_MAX = 20
const DNS_NAME = /^(?=.{1,253}$)(?![\d.]+$)[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$/
/** How long `enable` waits for the managers' listeners, and how often it checks them, in ms. */
const LISTENERS_TIMEOUT_MS = 15_000
const LISTENERS_POLL_INTERVAL_MS = 50

/** The settings, without keys. */
export interface AccessStatus {
  readonly isEnabled: boolean
  readonly port: number
  readonly names: readonly string[]
  readonly users: readonly User[]
  /** Empty without a port. */
  readonly listeners: readonly {
    readonly nodeId: string
    readonly hostname: string
    readonly state: 'listening' | 'starting' | 'failed' | 'down'
    readonly error: string
  }[]
}

/** Changes users and the settings of their listeners, on any manager. */
export class AccessControl {
  readonly directory: UserDirectory
  readonly #calls: LeaderCalls<typeof Users>

  constructor(private readonly modules: ApiModules) {
    this.directory = new UserDirectory(modules)
    this.#calls = new LeaderCalls(modules, Users, {
      Enable: (request) => this.#enable(request),
      Disable: () => this.#change((state) => state && { ...state, isEnabled: false, listeners: [] }),
      Create: (request) => this.#saveUser(request, (users, nowMs) => newUser(users, request, nowMs)),
      Update: (request) =>
        this.#saveUser(request, (users, nowMs) => updatedUser(findUser(users, request.name), request, nowMs)),
      Remove: ({ name }) =>
        this.#change((state) => {
          const user = findUser(state?.users ?? [], name)
          const rest = state && { ...state, users: state.users.filter((u) => u !== user) }
          // A removal must not wait for the end of an upgrade.
          return rest ? withRemovedName(rest, name) : rest
        }),
      ReportListener: (report) => this.#change((state, view) => state && withListener(state, report, view)),
    })
  }

  async status(): Promise<AccessStatus> {
    await this.modules.readBarrier()
    return statusOf(this.modules.store.view())
  }

  /** Resolves when every manager that is up has reported on its listener, or after a timeout. */
  async enable(request: EnableAccessRequest): Promise<AccessStatus> {
    const { clock, store } = this.modules
    await this.#calls.call('Enable', request)
    const deadlineMs = clock.monotonic() + LISTENERS_TIMEOUT_MS
    let status = await this.status()
    while (status.listeners.some((l) => l.state === 'starting') && clock.monotonic() < deadlineMs) {
      await clock.sleep(LISTENERS_POLL_INTERVAL_MS)
      status = statusOf(store.view())
    }
    return status
  }

  /** Keeps the CA and the users. */
  async disable(): Promise<void> {
    await this.#calls.call('Disable', {})
  }

  create(request: UserRequest): Promise<UserResponse> {
    return this.#calls.call('Create', request)
  }

  async update(request: UserRequest): Promise<UserResponse> {
    return this.#calls.call('Update', request)
  }

  async remove(name: string): Promise<void> {
    await this.#calls.call('Remove', UserRequest.create({ name }))
  }

  /** A key and certificate for this manager's listener. It is also valid for those of `ownNames` that are valid names. */
  async listenerCertificate(state: AccessState, ownNames: readonly string[]): Promise<{ key: string; cert: string }> {
    const own = ownNames.map((name) => name.toLowerCase()).filter(isHostName)
    return issueServer(caOf(state), [...new Set([...state.names, ...own])])
  }

  /** Stores the state of this manager's listener, unless the store has it already. */
  async reportListener(generation: number, error: string): Promise<void> {
    const nodeId = this.modules.selfId()
    const { listeners = [] } = this.modules.store.view().cluster()?.access ?? {}
    if (listeners.some((l) => l.nodeId === nodeId && l.generation === generation && l.error === error)) return
    await this.#calls.call('ReportListener', { nodeId, generation, error })
  }

  handlers(): grpc.UntypedServiceImplementation {
    return this.#calls.handlers()
  }

  async #enable(request: EnableAccessRequest): Promise<AccessResponse> {
    const ca = await createUserCa(this.modules.clock.now())
    return this.#change((old) => {
      const state = old ?? AccessState.create({ caCert: ca.cert, caKey: ca.key })
      return { ...state, ...settingsOf(state, request), isEnabled: true, generation: state.generation + 1 }
    })
  }

  async #saveUser(request: UserRequest, make: (users: readonly User[], nowMs: number) => User): Promise<UserResponse> {
    const { store, clock } = this.modules
    const key = request.publicKey.length > 0 ? parsePublicKey(request.publicKey) : null
    const before = requireState(store.view().cluster()?.access ?? null)
    if (key && before.port === 0)
      throw conflict(
        'noListener',
        'users can connect only by SSH, which needs no context file: omit --output, or run `shoal access enable --name HOST`',
      )
    // Nothing is signed for a request that is invalid.
    let user = make(before.users, clock.now())
    const certificate = key ? await signUser(caOf(before), user.name, key) : ''
    await this.#change((current) => {
      const state = requireState(current)
      user = make(state.users, clock.now())
      const others = state.users.filter((u) => u.name !== user.name)
      const isNew = others.length === state.users.length
      if (request.revokesSsh || (isNew && wasRemoved(state, user.name))) user = withNewSshName(user, clock.now())
      if (key) {
        user = { ...user, fingerprint: keyFingerprint(key) }
        const owner = others.find((u) => u.fingerprint === user.fingerprint)
        if (owner) throw conflict('keyInUse', `user ${owner.name} has this key: generate a new one`)
      }
      return { ...state, users: [...others, user].sort((a, b) => (a.name < b.name ? -1 : 1)) }
    })
    if (!key) return UserResponse.create({ user })
    const hosts = hostsOf(store.view(), before)
    return { user, certificate, caCert: before.caCert, host: hosts[0]!, hosts }
  }

  /** Writes nothing if `to` returns null. */
  async #change(to: (state: AccessState | null, view: ReadView) => AccessState | null): Promise<AccessResponse> {
    await this.modules.store.update((tx) => {
      const cluster = tx.cluster()
      if (!cluster) throw unavailable('noCluster', 'the cluster is not set up yet; try again')
      const next = to(cluster.access, tx)
      const access = next ? withFormerAdmins(tx, next) : next
      if (access) tx.update('cluster', { ...cluster, access })
    })
    return AccessResponse.create()
  }
}

const caOf = (state: AccessState): RootKeyPair => ({ cert: state.caCert, key: state.caKey })
const isHostName = (name: string): boolean => (isIP(name) !== 0 && !name.includes('%')) || DNS_NAME.test(name)

/** A manager's certificate is valid for the names, and for its advertised address. */
function hostsOf(view: ReadView, { names, port }: AccessState): string[] {
  const addresses = view.list('node').flatMap((node) => hostOf(node.managerStatus?.address ?? '') || [])
  return [...new Set([...names, ...addresses])].map((host) => `tcp://${joinHostPort({ host, port })}`)
}

function requireState(state: AccessState | null): AccessState {
  if (!state) throw conflict('accessDisabled', 'user access is not enabled: run `shoal access enable` first')
  return state
}

function settingsOf(old: AccessState, request: EnableAccessRequest): Pick<AccessState, 'names' | 'port'> {
  if (request.isSshOnly) {
    if (request.names.length > 0 || request.port !== 0)
      throw invalid('badAccessSetting', '--ssh-only opens no port: it cannot be combined with --name or --port')
    return { names: old.names, port: 0 }
  }
  const given = [...new Set(request.names.map((name) => name.toLowerCase().replace(/\.$/, '')))]
  const bad = given.find((name) => !isHostName(name))
  if (bad !== undefined)
    throw invalid(
      'badAccessSetting',
      `invalid name ${JSON.stringify(bad.slice(0, 260))}: give a DNS name or an IP address, without scheme or port`,
    )
  if (given.length > NAMES_MAX) throw invalid('badAccessSetting', `give at most ${NAMES_MAX} names`)
  // Without flags, a cluster that was enabled for SSH only opens no port.
  if (given.length === 0 && request.port === 0 && old.generation > 0) return { names: old.names, port: old.port }
  const names = given.length > 0 ? given : old.names
  if (names.length === 0)
    throw invalid(
      'badAccessSetting',
      'give the DNS name or IP address that clients connect to with --name, or use --ssh-only',
    )
  return { names, port: request.port || old.port || DEFAULT_PORT }
}

function withListener(state: AccessState, report: AccessListener, view: ReadView): AccessState | null {
  if (!state.isEnabled || report.generation !== state.generation) return null
  const others = state.listeners.filter((l) => l.nodeId !== report.nodeId && view.get('node', l.nodeId))
  return { ...state, listeners: [...others, report] }
}

function statusOf(view: ReadView): AccessStatus {
  const state = view.cluster()?.access ?? AccessState.create()
  const { isEnabled, port, names, users } = state
  const listeners = (isEnabled && port !== 0 ? managerListeners(view, state) : []).map(({ node, listener }) => {
    const reported = listener === null ? 'starting' : listener.error === '' ? 'listening' : 'failed'
    return {
      nodeId: node.id,
      hostname: hostnameOf(node),
      state: node.status?.state === NodeState.NODE_DOWN ? 'down' : reported,
      error: listener?.error ?? '',
    } as const
  })
  return { isEnabled, port, names, users, listeners }
}
