// Whether the author of a service was an admin, also after that user was removed or became a viewer.
import { type AccessState, UserRole } from '#proto'
import type { ReadView } from './store-contract.js'

/** Returns the names of the present and former admins. */
export function adminNames(view: Pick<ReadView, 'cluster'>): Set<string> {
  const { users = [], formerAdmins = [] } = view.cluster()?.access ?? {}
  return new Set([...formerAdmins, ...users.flatMap(({ role, name }) => (role === UserRole.ADMIN ? name : []))])
}

/** Returns the state that is about to be stored, with the admins who have services and can no longer change them. */
export function withFormerAdmins(view: ReadView, next: AccessState): AccessState {
  const authors = new Set(view.list('service').map(({ author }) => author))
  const mayDeploy = (name: string): boolean =>
    next.users.some((user) => user.name === name && user.role !== UserRole.VIEWER)
  return { ...next, formerAdmins: [...adminNames(view)].filter((name) => authors.has(name) && !mayDeploy(name)) }
}
