export type { AccessControl, AccessStatus } from './control.js'
export { type Credential, callerNamed, type UserDirectory } from './directory.js'
export { access } from './feature.js'
export { withUsersDisabled } from './users.js'
