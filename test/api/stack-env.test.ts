// `shoal env` as a program, through a follower: its input, its limits, and who may use it.
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import test from 'ava'
import { StoreSnapshot } from '#proto'
import type { StackEnvJson } from '../../src/common/api/stack-env.js'
import { readBackup } from '../../src/manager/backups/index.js'
import { type Result, run } from '../support/run.js'
import { message } from './serve.js'
import { Team, type User } from './team.js'

let team: Team
test.before(async () => {
  team = await Team.create(2)
  mkdirSync(join(team.lab.dir, 'shop'))
  write('compose.yaml', 'services: {web: {image: a, env_file: .env}}')
})
test.after.always(() => team?.close())

const PATH = '/shoal/stacks/shop/env'

const write = (name: string, content: string | Buffer): void => writeFileSync(join(team.lab.dir, 'shop', name), content)

const env = (args: string, input: string | Buffer = '', user: User = 'ci'): Promise<Result> =>
  run(resolve('bin/shoal'), ['env', ...args.split(' ')], {
    cwd: join(team.lab.dir, 'shop'),
    env: { PATH: process.env.PATH, SHOAL_HOST: `unix://${team.socket(user)}`, DOCKER_CONFIG: team.lab.dir },
    input,
  })

async function stored(stack = 'shop'): Promise<Record<string, string>> {
  const { Variables } = await team.must<StackEnvJson>('local', 'GET', `/shoal/stacks/${stack}/env`)
  return Object.fromEntries(Variables.map(({ Name, Value }) => [Name, Value]))
}

test.serial('import reads a file with a byte order mark, CRLF or UTF-16 as the clean one', async (t) => {
  t.timeout(120_000)
  const text = '\ufeffA=grüße\r\nB="one\r\ntwo"\r\nC=\'$2y$\'\r\nD=x$A\r\nCOMPOSE_PROFILES=a\r\n'
  for (const [stack, bytes] of [
    ['utf8', Buffer.from(text)],
    ['utf16', Buffer.from(text, 'utf16le')],
  ] as const) {
    write('prod.env', bytes)
    const { stdout, stderr } = await env(`-p ${stack} import prod.env`, '', 'admin')
    t.deepEqual(await stored(stack), { A: 'grüße', B: 'one\ntwo', C: '$2y$', D: 'xgrüße' })
    t.regex(stdout, /^Set A, B, C and D in stack/)
    t.regex(stderr, /references to A are stored expanded.*each checkout needs COMPOSE_PROFILES/s)
  }
  t.regex((await env('import -', Buffer.from('A=ü', 'latin1'))).stderr, /stdin:1:3: invalid UTF-8/)
  t.deepEqual(await stored(), {})
})

test.serial('set reads standard input, get prints the value, and ls does not', async (t) => {
  t.timeout(120_000)
  const value = '-----BEGIN hunter2-----\n$HOME "a\'\n\n'
  t.is((await env('set KEY', value)).status, 0)
  t.is((await env('get KEY')).stdout, value)
  t.regex((await env('ls')).stdout, /^NAME +STATUS +UPDATED +USER\nKEY +stored +.* ago +ci\n$/)
  await env('import - -p restored', (await env('get')).stdout, 'admin')
  t.deepEqual(await stored('restored'), await stored())
  t.regex((await env('set KEY')).stderr, /standard input has no value for KEY/)
  t.regex(
    (await env('set KEY hunter2')).stderr,
    /^argument 1 has no "=": give NAME=VALUE, or one NAME to read [a-z ]+\n$/,
  )
})

test.serial('concurrent changes are all kept', async (t) => {
  const names = Array.from({ length: 20 }, (_, i) => `V${i}`)
  const set = (Name: string) => ({
    Set: [{ Name, Value: 'new' }],
    Initial: names.map((Name) => ({ Name, Value: 'old' })),
  })
  await Promise.all(names.map((name) => team.must('admin', 'POST', '/shoal/stacks/busy/env', set(name))))
  t.deepEqual(await stored('busy'), Object.fromEntries(names.map((name) => [name, 'new'])))
})

test.serial('bad input changes nothing, and no error or audit entry has a value', async (t) => {
  const before = await stored()
  const one = (Name: string, Value: unknown = 'hunter2') => ({ Set: [{ Name, Value }] })
  for (const [body, error] of [
    [one('hunter2 x'), /invalid name/],
    [one('COMPOSE_FILE'), /COMPOSE_FILE configures Compose/],
    [one('A', 'hunter2\0'), /NUL character/],
    [one('A', ['hunter2']), /give Set and Initial as lists/],
    [one('A', 'x'.repeat(500 * 1024 - 1)), /would have 2 variables .* may have 1000 with 500 ?KiB/],
    [{ ...one('A'), Unset: ['A'] }, /A is given twice/],
    [{ ...one('A'), Unset: ['KYE'] }, /has no variable KYE/],
    [{}, /give a variable/],
  ] as const) {
    const answer = await team.ask('ci', 'POST', PATH, body)
    t.regex(message(answer), error)
    t.notRegex(answer.text, /hunter2/)
  }
  t.regex(message(await team.ask('admin', 'POST', '/shoal/stacks/pr-*/env', one('A'))), /invalid project name/)
  t.deepEqual(await stored(), before)
  t.regex(JSON.stringify(team.logged), /stack env update.*--set KEY/)
  t.notRegex(JSON.stringify(team.logged), /hunter2/)
})

test.serial('only those who may deploy the stack read or change its variables', async (t) => {
  for (const user of ['viewer', 'writer'] as const)
    for (const [method, path] of [
      ['GET', PATH],
      ['GET', '/shoal/stacks/blog/env?copyOf=shop'],
      ['POST', PATH],
      ['DELETE', PATH],
    ] as const)
      t.is((await team.ask(user, method, path, method === 'POST' ? { Unset: ['KEY'] } : undefined)).status, 403)
})

test.serial("the values are encrypted on the managers' disks, and are in the swarm's backup", async (t) => {
  const paths = readdirSync(team.lab.dir, { recursive: true, encoding: 'utf8' }).map((name) => join(team.lab.dir, name))
  const files = paths.filter((path) => statSync(path).isFile())
  t.true(files.some((path) => path.includes('raft')))
  t.deepEqual(
    files.filter((path) => readFileSync(path).includes('hunter2')),
    [],
  )
  const { state } = await readBackup(ReadableStream.from(await team.at.manager.backup()), null)
  const saved = StoreSnapshot.decode(state).stackEnvs.find(({ id }) => id === 'shop')
  t.regex(saved!.variables[0]!.value, /hunter2/)
})
