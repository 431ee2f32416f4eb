import { invalid, openRegularFile, ShoalError } from '../common/index.js'
import { resolveInRoot } from '../engine/index.js'
import type { Owner } from '../runtime/index.js'

const ACCOUNTS_BYTES_MAX = 4 * 1024 * 1024

/**
 * Finds "user" or "user:group" in the tree's own accounts; both can be numbers. Without a group, the user's name or
 * number is also the group's.
 *
 * @throws invalid `badOwner`; `unknownOwner` with field `name` if the accounts lack that name
 */
export async function findOwner(root: string, text: string): Promise<Owner> {
  const [user = '', group = user, ...more] = text.split(':')
  try {
    if (more.length > 0) throw invalid('badOwner', `invalid chown string format: ${text}`, { chown: text })
    return {
      uid: await accountId(root, '/etc/passwd', user, "can't find uid for user", 'no such user'),
      gid: await accountId(root, '/etc/group', group, "can't find gid for group", 'no such group'),
    }
  } catch (caught) {
    const { kind, code, message, fields } = ShoalError.from(caught)
    const prefix = 'unable to convert uid/gid chown string to host mapping'
    throw new ShoalError(kind, code, `${prefix}: ${message}`, fields, { cause: caught })
  }
}

const ID_MAX = 2 ** 32 - 2

/** The primary group of a named user. @throws invalid `badOwner`, `unknownOwner` */
export const primaryGroupOf = (root: string, user: string): Promise<number> =>
  accountId(root, '/etc/passwd', user, "can't find gid for user", 'no such user', 3)

/** @param column Where an account's number is in the file. */
async function accountId(
  root: string,
  file: string,
  name: string,
  lost: string,
  unknown: string,
  column = 2,
): Promise<number> {
  if (/^\+?\d+$/.test(name)) {
    if (Number(name) > ID_MAX) throw invalid('badOwner', `${lost} ${name}: value out of range`, { name })
    return Number(name)
  }
  const opened = await openRegularFile(await resolveInRoot(root, file))
  if (!opened) throw invalid('badOwner', `${lost} ${name}: open ${file}: no such file or directory`, { name })
  let text: string
  try {
    if ((await opened.stat()).size > ACCOUNTS_BYTES_MAX)
      throw invalid('badOwner', `${lost} ${name}: ${file} is too long`)
    text = await opened.readFile('utf8')
  } finally {
    await opened.close()
  }
  const entry = text
    .split('\n')
    .map((line) => line.split(':'))
    .find((f) => f[0] === name && /^\d+$/.test(f[column] ?? ''))
  if (!entry) throw invalid('unknownOwner', `${lost} ${name}: ${unknown}: ${name}`, { name })
  return Number(entry[column])
}
