import { type Caller, UserRole } from '#proto'
import { forbidden, isStackPattern, matchesAnyStack } from '../../common/index.js'
import { printable } from '../../common/printable.js'

/** Whether the rules for deployers apply. They do not to admins, nor to requests without a user. */
export const isRestricted = (caller: Caller | null): caller is Caller =>
  (caller?.role ?? UserRole.ADMIN) !== UserRole.ADMIN

export const mayDeploy = ({ role, stacks }: Caller, stack: string): boolean =>
  role === UserRole.DEPLOYER && stack !== '' && !isStackPattern(stack) && matchesAnyStack(stacks, stack)

/** @param what for the message: "change a node" @throws forbidden `adminRequired` */
export function requireAdmin(caller: Caller | null, what: string): void {
  if (isRestricted(caller)) throw forbidden('adminRequired', `user ${caller.user} may not ${what}: only an admin may`)
}

/** @throws forbidden `otherStack` unless the caller may change the stack */
export function requireStack(caller: Caller | null, stack: string): void {
  if (isRestricted(caller) && !mayDeploy(caller, stack))
    throw forbidden('otherStack', `user ${caller.user} is not a deployer of stack ${printable(stack, 100)}`)
}
