// The names and limits of a project's stored variables (docs/reference/env.md).
import { listOf } from '../list-of.js'

export const ENV_FILE = '.env'
/** The most bytes of a stack's names and values together, which is the limit of a secret. */
export const ENV_BYTES_MAX = 500 * 1024
export const ENV_VARIABLES_MAX = 1000
/** How many names a message lists. */
const LISTED_NAMES_MAX = 20

/** The names that a .env can have, up to a length. */
export const isVariableName = (name: string): boolean => /^[\p{L}\p{N}_.\-[\]]{1,128}$/u.test(name)
export const VARIABLE_NAME_RULE = 'use up to 128 letters, digits, _ . and -'

/** Whether the variable configures Compose itself. Such a one may choose the stack, so it cannot be stored there. */
export const isComposeVariable = (name: string): boolean => name.startsWith('COMPOSE_')

/** Lists names for a message. */
export const variableList = (names: readonly string[]): string => listOf(names, LISTED_NAMES_MAX)

/** The part of a refusal by which the command knows that it has to plan the deploy again. */
export const ENV_CHANGED_TEXT = 'this deploy has not read the present stored variables'
