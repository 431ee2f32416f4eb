import { execFile } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { promisify } from 'node:util'
import { type IdRange, invalid, type UserMaps } from '../common/index.js'
import type { Logger } from '../common/log.js'

const run = promisify(execFile)

/** The user that dockerd makes for `--userns-remap default`. */
const DEFAULT_USER = 'dockremap'
/** How many ids images usually need: up to that of `nobody` and a few more. */
const IDS_USUAL = 65_536
const FIRST_FREE = 100_000
/** How many ranges a mapping can have (user_namespaces(7)). */
const RANGES_MAX = 340 - 1
const ID_END = 2 ** 32 - 2

interface Account {
  readonly name: string
  readonly id: number
}

const refuse = (setting: string, why: string): Error =>
  invalid('usernsRemap', `userns-remap "${setting}": ${why}`, { setting })

/** Looks an account up in /etc/passwd, /etc/group, or another source that getent(1) knows. */
async function lookUp(database: 'passwd' | 'group', key: string): Promise<Account | null> {
  const isId = /^\d+$/.test(key)
  const accounts = (text: string): Account[] =>
    text
      .split('\n')
      .map((line) => line.split(':'))
      .filter((f) => f.length > 3 && /^\d+$/.test(f[2]!))
      .map((f) => ({ name: f[0]!, id: Number(f[2]) }))
  const find = (text: string): Account | null =>
    accounts(text).find((a) => (isId ? a.id === Number(key) : a.name === key)) ?? null
  const own = find(await readFile(`/etc/${database}`, 'utf8'))
  if (own) return own
  const { stdout } = await run('getent', [database, key]).catch(() => ({ stdout: '' })) // not there, or no getent
  return find(stdout)
}

/** Reads NAME-OR-ID:START:COUNT of subuid(5) and subgid(5), as ranges that follow each other. */
export function subordinateIds(text: string, names: readonly string[]): IdRange[] {
  const ranges: IdRange[] = []
  let next = 0
  for (const line of text.split('\n')) {
    const [owner = '', start = '', count = ''] = line.trim().split(':')
    if (!names.includes(owner) || !/^\d+$/.test(start) || !/^[1-9]\d*$/.test(count)) continue
    ranges.push({ containerID: next, hostID: Number(start), size: Number(count) })
    next += Number(count)
  }
  return ranges
}

/** The first id from which on IDS_USUAL ids in a row belong to nobody. */
export function firstFree(text: string): number {
  const taken = text
    .split('\n')
    .map((line) => line.trim().split(':').slice(1).map(Number))
    .filter((n) => n.length === 2 && n.every(Number.isInteger))
    .sort((a, b) => a[0]! - b[0]!)
  let start = FIRST_FREE
  for (const [from, count] of taken) if (from! < start + IDS_USUAL && from! + count! > start) start = from! + count!
  return start
}

const readList = (path: string): Promise<string> =>
  readFile(path, 'utf8').catch((e: NodeJS.ErrnoException) => {
    if (e.code === 'ENOENT') return ''
    throw e
  })

/** Creates the user and group that dockerd would make too, with subordinate ids. Idempotent. */
async function createDefaultUser(setting: string): Promise<void> {
  const step = async (program: string, ...args: string[]): Promise<void> => {
    try {
      await run(program, args)
    } catch (e) {
      const reason = (e as { stderr?: string }).stderr?.trim() || (e as Error).message
      throw refuse(
        setting,
        `failed to create user ${DEFAULT_USER}: ${reason}; create one, with lines in /etc/subuid and /etc/subgid`,
      )
    }
  }
  if (!(await lookUp('passwd', DEFAULT_USER)))
    await step('useradd', '--system', '--user-group', '--no-create-home', '--shell', '/bin/false', DEFAULT_USER)
  for (const [file, flag] of [
    ['/etc/subuid', '--add-subuids'],
    ['/etc/subgid', '--add-subgids'],
  ] as const) {
    const text = await readList(file)
    if (subordinateIds(text, [DEFAULT_USER]).length > 0) continue
    const start = firstFree(text)
    await step('usermod', flag, `${start}-${start + IDS_USUAL - 1}`, DEFAULT_USER)
  }
}

/** Reads USER, UID, USER:GROUP and the like, as dockerd does. @throws invalid `usernsRemap` */
async function accountsOf(setting: string): Promise<{ readonly user: Account; readonly group: Account }> {
  const [first = '', second, ...rest] = setting.split(':')
  if (first === '' || second === '' || rest.length > 0)
    throw refuse(setting, 'use default, USER, UID, USER:GROUP or UID:GID')
  const name = first === 'default' ? DEFAULT_USER : first
  const user = await lookUp('passwd', name)
  if (!user) throw refuse(setting, `there is no user ${name}`)
  const group = await lookUp('group', second ?? name)
  if (!group) throw refuse(setting, `there is no group ${second ?? name}; name one: ${first}:GROUP`)
  return { user, group }
}

function validateRanges(setting: string, file: string, user: string, ranges: readonly IdRange[]): readonly IdRange[] {
  if (ranges.length === 0)
    throw refuse(setting, `${file} gives ${user} no ids; add a line such as ${user}:${FIRST_FREE}:${IDS_USUAL}`)
  const bad = ranges.find((r) => r.hostID === 0 || r.hostID + r.size > ID_END)
  if (bad || ranges.length > RANGES_MAX)
    throw refuse(
      setting,
      bad
        ? `${file} gives ${user} ${bad.size} ids from ${bad.hostID} on: root's own, or more than there are`
        : `${file} gives ${user} ${ranges.length} ranges of ids; the kernel takes ${RANGES_MAX}`,
    )
  return ranges
}

/** The mapping that `--userns-remap` asks for; null if it asks for none. @throws invalid `usernsRemap` */
export async function userMapsOf(setting: string, logger: Logger): Promise<UserMaps | null> {
  if (setting === '') return null
  if (setting === 'default') await createDefaultUser(setting)
  const { user, group } = await accountsOf(setting)
  if (user.id === 0) {
    logger.warn('userns-remap: root cannot be mapped to itself; containers have no user namespaces')
    return null
  }
  const ids = async (file: string, names: readonly string[]): Promise<readonly IdRange[]> =>
    validateRanges(setting, file, user.name, subordinateIds(await readList(file), names))
  const names = [user.name, String(user.id)]
  const gidsOfUser = subordinateIds(await readList('/etc/subgid'), names)
  const maps = {
    uids: await ids('/etc/subuid', names),
    gids: await ids('/etc/subgid', gidsOfUser.length > 0 ? names : [group.name, String(group.id)]),
  }
  for (const [what, ranges] of Object.entries(maps)) {
    const count = ranges.reduce((sum, r) => sum + r.size, 0)
    if (count < IDS_USUAL)
      logger.warn(`userns-remap: files with ${what} beyond the mapped range appear as owned by nobody in containers`, {
        count,
      })
  }
  logger.info('user namespaces enabled: container root is mapped to an unprivileged user', {
    user: user.name,
    uid: maps.uids[0]!.hostID,
    gid: maps.gids[0]!.hostID,
  })
  return maps
}
