// Changes a stack's stored variables (docs/reference/env.md). No message has a value.
import { type EnvEntry, StackEnv, StoredVariable, type UpdateEnvRequest, type UpdateEnvResponse } from '#proto'
import { binarySize, conflict, invalid, notFound } from '../../../common/index.js'
import { printable } from '../../../common/printable.js'
import {
  ENV_BYTES_MAX,
  ENV_FILE,
  ENV_VARIABLES_MAX,
  isComposeVariable,
  isVariableName,
  VARIABLE_NAME_RULE,
  variableList,
} from '../../../common/rules/stack-env.js'
import { equal, NAME_LENGTH_MAX } from '../../objects/index.js'
import { requireStack } from '../../stack-policy/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { copyOf } from '../projects/copy-record.js'
import { projectRecord } from '../projects/record.js'
import { servicesOf } from '../stacks/steps.js'
import { undeployedNames } from './differences.js'

/** Checks the names and sizes of the variables, and the caller's role. @throws invalid; forbidden */
function checkUpdate(request: UpdateEnvRequest): void {
  const { stack, caller, entries, initialEntries, unsetNames, isImport } = request
  requireStack(caller, stack)
  if (!/^[a-z0-9][a-z0-9_-]*$/.test(stack) || stack.length > NAME_LENGTH_MAX)
    throw invalid(
      'badEnv',
      `invalid project name "${printable(stack, 100)}": use up to ${NAME_LENGTH_MAX} lower-case letters, digits, - and _`,
    )
  if (entries.length + unsetNames.length === 0 && !isImport) throw invalid('badEnv', 'give a variable to set or unset')
  // An invalid name is not quoted, since it is often a part of a value.
  if (![...namesOf(entries), ...namesOf(initialEntries), ...unsetNames].every(isVariableName))
    throw invalid('badEnv', `a variable has an invalid name: ${VARIABLE_NAME_RULE}`)
  for (const { name, value } of [...entries, ...initialEntries]) {
    if (isComposeVariable(name))
      throw invalid('badEnv', `${name} configures Compose, and is not stored: set it in the shell or the local .env`)
    if (value.includes('\0')) throw invalid('badEnv', `the value of ${name} has a NUL character: encode it in base64`)
  }
  const seen = new Set<string>()
  for (const name of [...namesOf(entries), ...unsetNames]) {
    if (seen.has(name)) throw invalid('badEnv', `${name} is given twice: give each variable once`)
    seen.add(name)
  }
  for (const some of [entries, initialEntries]) checkSize(stack, some)
}

/** Sets and unsets the named variables, and keeps all others. @throws invalid; conflict; notFound */
export function updateEnv(tx: Transaction, request: UpdateEnvRequest): UpdateEnvResponse {
  const { stack, caller, entries, unsetNames } = request
  checkUpdate(request)
  const stored = tx.get('stackEnv', stack)
  const named = new Set([...namesOf(entries), ...unsetNames])
  const initial = stored ? [] : request.initialEntries.filter(({ name }) => !named.has(name))
  if (!stored) checkFirstUpdate(tx, request, initial)
  const variableOf = (entry: EnvEntry, isInherited: boolean): StoredVariable =>
    StoredVariable.create({ ...entry, author: caller?.user ?? '', updatedAt: tx.now, isInherited })
  const all = new Map((stored?.variables ?? initial.map((entry) => variableOf(entry, true))).map((v) => [v.name, v]))
  const unknown = unsetNames.filter((name) => !all.delete(name))
  if (unknown.length > 0)
    throw notFound('noSuchVariable', `stack ${stack} has no variable ${variableList(unknown)}: see shoal env ls`)
  const changed = entries.filter(({ name, value }) => all.get(name)?.value !== value)
  for (const entry of changed) all.set(entry.name, variableOf(entry, false))
  for (const { name } of entries) all.set(name, { ...all.get(name)!, isInherited: false })
  const unset = [...(stored?.unsetNames ?? []), ...(copyOf(tx, stack) ? unsetNames : [])].filter((n) => !all.has(n))
  storeEnv(tx, { id: stack, variables: [...all.values()], unsetNames: unset.slice(-ENV_VARIABLES_MAX) })
  return { changedNames: [...namesOf(changed), ...unsetNames], initialNames: namesOf(initial) }
}

/** Writes a stack's variables, unless they are stored already. @throws invalid above the limits */
export function storeEnv(tx: Transaction, { id, variables, unsetNames }: Omit<StackEnv, 'meta'>): void {
  checkSize(id, variables)
  const stored = tx.get('stackEnv', id)
  const sorted = variables.toSorted((a, b) => (a.name < b.name ? -1 : 1))
  const next = StackEnv.create({ id, meta: stored?.meta ?? null, variables: sorted, unsetNames })
  if (!stored) tx.create('stackEnv', next)
  else if (!equal(next, stored)) tx.update('stackEnv', next)
}

/** Removes all of a stack's variables, so that its deploys read the local .env again. The call is idempotent. */
export function removeEnv(tx: Transaction, stack: string): void {
  if (tx.get('stackEnv', stack)) tx.remove('stackEnv', stack)
}

const namesOf = (entries: readonly EnvEntry[]): string[] => entries.map(({ name }) => name)

function checkSize(stack: string, entries: readonly EnvEntry[]): void {
  const bytes = entries.reduce((sum, { name, value }) => sum + Buffer.byteLength(name + value), 0)
  if (entries.length > ENV_VARIABLES_MAX || bytes > ENV_BYTES_MAX)
    throw invalid(
      'limitExceeded',
      `stack ${stack} would have ${entries.length} variables with ${binarySize(bytes)}, and may have ${ENV_VARIABLES_MAX} with ${binarySize(ENV_BYTES_MAX)}: unset some, or store large values as secrets`,
    )
}

/**
 * The first variables replace the .env of a deployed project. Checks that they lack nothing that the last deploy had from
 * there, and that those from a file have the deployed values. @throws conflict
 */
function checkFirstUpdate(view: ReadView, request: UpdateEnvRequest, initial: readonly EnvEntry[]): void {
  const { stack, entries, initialEntries, isImport, isForced } = request
  const manifest = projectRecord(view, stack)?.manifest
  if (!manifest) return
  const given = new Set(namesOf([...entries, ...initialEntries]))
  const fromFile = manifest.variables.flatMap(({ name, isFromFile }) =>
    isFromFile && !isComposeVariable(name) ? name : [],
  )
  const lacking = fromFile.filter((name) => !given.has(name))
  const files = variableList(manifest.envFiles.length > 0 ? manifest.envFiles : [ENV_FILE])
  const refuse = (cause: string, remedy: string): Error =>
    conflict('envIncomplete', printable(`stack ${stack} has no stored variables yet, and ${cause}: ${remedy}`, 4000))
  const importFirst = 'first run `shoal env import FILE` with the file that has the deployed values'
  if (lacking.length > 0)
    throw refuse(
      `its last deploy had ${variableList(lacking)} from ${files}, which would be lost`,
      isImport ? 'add them to the file. You can unset them afterwards' : importFirst,
    )
  if (!isImport && initialEntries.length === 0 && manifest.otherFiles.includes(ENV_FILE))
    throw refuse(`its services have the variables of ${ENV_FILE}, which would be lost`, importFirst)
  const deployed = { manifest, services: servicesOf(view, stack).map(({ spec }) => spec!) }
  const names = undeployedNames(view, isImport ? entries : initial, deployed)
  if (names.length === 0 || (isImport && isForced)) return
  const other = variableList(names)
  throw isImport
    ? refuse(
        `the import does not have the deployed values of ${other}`,
        'import the file that has those, or add --force to replace them with the next deploy',
      )
    : refuse(`the local ${ENV_FILE} may not have the deployed values of ${other}`, importFirst)
}
