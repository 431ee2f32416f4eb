import { UserRole } from '#proto'

/** The names of the roles in requests, responses and messages. */
export const ROLE_NAMES = {
  [UserRole.VIEWER]: 'viewer',
  [UserRole.DEPLOYER]: 'deployer',
  [UserRole.ADMIN]: 'admin',
} as const
