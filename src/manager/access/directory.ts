import { type AccessState, Caller, type User } from '#proto'
import { type ShoalError, timeText, unauthorized, unavailable } from '../../common/index.js'
import type { ApiModules } from '../feature/index.js'
import type { ReadView } from '../store/index.js'
import { sshNameOf } from './ssh-names.js'

/** What a connection has proved. */
export type Credential =
  | { readonly kind: 'certificate'; readonly fingerprint: string }
  /** A client with all rights has bound the connection to the user with this SSH name. */
  | { readonly kind: 'name'; readonly name: string }

/** A replica that the leader has not confirmed for this long may lack a removal, and admits nobody. In ms. */
const STALE_MS = 10_000
/** While users are connected, the replica is confirmed this often, in ms. */
const CONFIRM_INTERVAL_MS = 1000

/** Authenticates users against this manager's replica, so that a request usually needs no call to the leader. */
export class UserDirectory {
  /** When the last successful read barrier began, by the monotonic clock. */
  #confirmedMs = Number.NEGATIVE_INFINITY
  #isConfirming = false

  constructor(private readonly modules: Pick<ApiModules, 'clock' | 'readBarrier' | 'store'>) {}

  view(): ReadView {
    return this.modules.store.view()
  }

  /** @throws unauthorized with the reason, or unavailable without a quorum */
  async authenticate(credential: Credential): Promise<User> {
    const known = this.check(credential)
    if (!(known instanceof Error)) return known
    // The user may have been created or enabled a moment ago, through another manager.
    await this.catchUp()
    const user = this.check(credential)
    if (user instanceof Error) throw user
    return user
  }

  /** The user, or the reason for a refusal, from what this manager knows now. */
  check(credential: Credential): User | ShoalError {
    const { clock } = this.modules
    const ageMs = clock.monotonic() - this.#confirmedMs
    if (ageMs > STALE_MS) return noQuorum()
    if (ageMs > CONFIRM_INTERVAL_MS) this.#confirmInBackground()
    return admit(this.view().cluster()?.access ?? null, credential, clock.now())
  }

  /** Resolves when the replica has everything that was committed before the call. @throws unavailable `noQuorum` */
  async catchUp(): Promise<void> {
    const { clock, readBarrier } = this.modules
    const begunMs = clock.monotonic()
    const timeout = new AbortController()
    using _timer = clock.after(STALE_MS, () => timeout.abort())
    try {
      await readBarrier(timeout.signal)
      this.#confirmedMs = Math.max(this.#confirmedMs, begunMs)
    } catch (cause) {
      throw noQuorum(cause)
    }
  }

  #confirmInBackground(): void {
    if (this.#isConfirming) return
    this.#isConfirming = true
    void this.catchUp()
      // The replica becomes stale, which `check` reports.
      .catch(() => {})
      .finally(() => {
        this.#isConfirming = false
      })
  }
}

/** A user with their present rights, for what the leader does on their behalf. @throws unauthorized */
export function callerNamed(view: ReadView, name: string, nowMs: number): Caller {
  const access = view.cluster()?.access ?? null
  const named = access?.users.find((u) => u.name === name)
  const user = admit(access, { kind: 'name', name: named ? sshNameOf(named) : name }, nowMs)
  if (user instanceof Error) throw user
  return Caller.create({ user: name, role: user.role, stacks: user.stacks })
}

const noQuorum = (cause?: unknown): ShoalError =>
  unavailable(
    'noQuorum',
    'this manager cannot verify users, because it reaches no leader: try another manager, or run `shoal status` as root on this one',
    {},
    { cause },
  )

function admit(access: AccessState | null, credential: Credential, nowMs: number): User | ShoalError {
  if (!access?.isEnabled)
    return unauthorized('accessDisabled', 'user access is disabled: an admin can run `shoal access enable`')
  const user = access.users.find((u) =>
    credential.kind === 'name'
      ? u.name === credential.name.split('+')[0]
      : u.fingerprint !== '' && u.fingerprint === credential.fingerprint,
  )
  if (!user)
    return unauthorized(
      'unknownUser',
      credential.kind === 'name'
        ? `user ${credential.name} does not exist: an admin can create it with \`shoal user create\``
        : 'this certificate was revoked: its user was removed, or has a new key. Ask an admin for a new context file',
    )
  const { name, expiresMs } = user
  if (credential.kind === 'name' && credential.name !== sshNameOf(user))
    return unauthorized(
      'unknownUser',
      `this SSH key was revoked: user ${name} was removed and created again, or has a new SSH name. An admin finds the name for --as in \`shoal user ls\``,
    )
  if (user.isDisabled)
    return unauthorized(
      'userDisabled',
      `user ${name} is disabled${user.isRestored ? ', because the cluster was restored from a backup' : ''}: an admin can run \`shoal user update ${name} --enable\``,
    )
  if (expiresMs !== 0 && nowMs >= expiresMs)
    return unauthorized(
      'userExpired',
      `user ${name} expired at ${timeText(expiresMs)}: an admin can run \`shoal user update ${name} --expires 90d\``,
    )
  return user
}
