// Shoal never sees an SSH key: sshd maps it to the name in its forced command. So keys are revoked by changing that name.
import type { AccessState, User } from '#proto'

/** Once the list is full, every name counts as removed. */
const REMOVED_NAMES_MAX = 1000

export const sshNameOf = (user: User): string => user.sshName || user.name

/** No user's name has a "+". */
export const withNewSshName = (user: User, nowMs: number): User => ({
  ...user,
  sshName: `${user.name}+${Math.floor(nowMs).toString(36)}`,
})

export const wasRemoved = ({ removedNames }: AccessState, name: string): boolean =>
  removedNames.length >= REMOVED_NAMES_MAX || removedNames.includes(name)

export const withRemovedName = (state: AccessState, name: string): AccessState =>
  wasRemoved(state, name) ? state : { ...state, removedNames: [...state.removedNames, name] }
