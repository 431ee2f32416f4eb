import { type AccessListener, type AccessState, type Node, NodeRole, type User } from '#proto'
import { timeText } from '../../common/index.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { hostnameOf } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import type { ReadView } from '../store/index.js'

/** How long before a user's expiry it is a problem, in ms. */
const EXPIRY_WARNING_MS = 14 * 86_400_000

/** Users that expire or wait to be enabled, and managers that cannot listen for users. */
export const accessProblems: ProblemRule = (view, nowMs) => {
  const access = view.cluster()?.access
  if (!access?.isEnabled) return []
  const listeners = managerListeners(view, access).flatMap(({ node, listener }): Problem[] =>
    listener?.error
      ? [
          {
            kind: 'access_listener_failed',
            subject: { type: 'node', name: hostnameOf(node), id: node.id },
            cause: `does not accept users: ${listener.error}`,
            ...remedy('free the port', step`or choose another: shoal access enable --port PORT`),
          },
        ]
      : [],
  )
  return [...listeners, ...access.users.flatMap((user) => userProblem(user, nowMs) ?? [])]
}

/** Each manager, with its report for the current settings if it has sent one. */
export const managerListeners = (
  view: ReadView,
  { listeners, generation }: AccessState,
): { readonly node: Node; readonly listener: AccessListener | null }[] =>
  view
    .list('node')
    .filter((node) => node.role === NodeRole.MANAGER)
    .map((node) => ({
      node,
      listener: listeners.find((l) => l.nodeId === node.id && l.generation === generation) ?? null,
    }))

function userProblem({ name, expiresMs, isDisabled, isRestored }: User, nowMs: number): Problem | null {
  const subject = { type: 'user', name } as const
  if (isRestored)
    return {
      kind: 'user_disabled',
      subject,
      cause: 'is disabled, because the cluster was restored from a backup',
      ...remedy(step`shoal user update ${name} --enable`, step`or shoal user rm ${name}`),
    }
  if (isDisabled || expiresMs === 0 || nowMs < expiresMs - EXPIRY_WARNING_MS) return null
  // The problem lasts beyond the expiry. Otherwise its alert would be resolved when the user is locked out.
  return {
    kind: 'user_expiring',
    subject,
    cause: `${nowMs < expiresMs ? 'expires' : 'expired'} at ${timeText(expiresMs)}`,
    ...remedy(step`shoal user update ${name} --expires 90d`, step`or shoal user rm ${name}`),
  }
}
