// What a user may do in the dashboard. The page hides the rest, and the server refuses it. The engine checks it again.
import { matchesAnyStack } from '../common/rules/stack-pattern.js'
import type { UserView } from './protocol.js'

export const isAdmin = (user: UserView): boolean => user.role === 'admin'

/** Also needed for the usage of a node, which is the sum over all stacks. */
export const seesAllStacks = (user: UserView): boolean => isAdmin(user) || user.stacks.includes('*')

/**
 * Whether the user may change the services of a stack, and open terminals in their tasks.
 * @param stack "" for everything outside of stacks: other services, nodes and the lab
 */
export function mayChange(user: UserView, stack: string): boolean {
  if (isAdmin(user)) return true
  return user.role === 'deployer' && stack !== '' && matchesAnyStack(user.stacks, stack)
}
