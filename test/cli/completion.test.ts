// What may come next on the command line, asked as the shells' scripts ask.
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import test from 'ava'

const dir = mkdtempSync(join(tmpdir(), 'shoal-completion-'))
const socket = join(dir, 'socket')
const container = (name: string, state: string) => ({
  Names: [`/${name}`],
  Image: 'nginx',
  State: state,
  Status: `${state}`,
})
const ODD_NAMES = ['*', 'a "b\'; c', 'x $(echo ran) `echo ran`']
const ANSWERS: Readonly<Record<string, ((query: URLSearchParams) => unknown) | undefined>> = {
  '/containers/json': (query) => {
    const { status } = JSON.parse(query.get('filters') ?? '{}') as { status?: string[] | Record<string, boolean> }
    const wanted = status && (Array.isArray(status) ? status : Object.keys(status))
    return [container('web', 'running'), container('old', 'exited')].filter((c) => !wanted || wanted.includes(c.State))
  },
  '/images/json': () => [{ RepoTags: ['nginx:latest', 'host:5000/app:2'] }, { RepoTags: null }],
  '/networks': () => [{ Name: 'front', Driver: 'bridge', Scope: 'local' }],
  '/volumes': () => ({ Volumes: [...ODD_NAMES, 'line\nend', 'esc\x1b[2J'].map((Name) => ({ Name, Driver: 'local' })) }),
}
const server = createServer((request, response) => {
  const url = new URL(request.url!, 'http://engine')
  const answer = ANSWERS[url.pathname.replace(/^\/v1\.\d+/, '')]
  response.writeHead(answer ? 200 : 404, { 'content-type': 'application/json' })
  response.end(JSON.stringify(answer ? answer(url.searchParams) : { message: 'no such thing' }))
})
await new Promise<void>((done) => server.listen(socket, done))
test.after.always(() => {
  server.close()
  rmSync(dir, { recursive: true, force: true })
})

const env = {
  ...process.env,
  DOCKER_CONFIG: dir,
  DOCKER_HOST: `unix://${socket}`,
  PATH: `${resolve('bin')}:${process.env.PATH}`,
}
delete (env as NodeJS.ProcessEnv).SHOAL_HOST
async function next(...words: string[]): Promise<string[]> {
  const { stdout } = await promisify(execFile)('bin/shoal', ['__complete', '--', ...words], { env })
  return stdout.split('\n').filter(Boolean)
}
const names = async (...words: string[]): Promise<string[]> =>
  (await next(...words)).map((line) => line.split('\t')[0]!)

test.serial('commands come with what they do', async (t) => {
  t.true((await next('')).includes('run\tCreate and run a new container from an image'))
  t.deepEqual(await names('net'), ['network'])
  t.deepEqual(await names('network', 'con'), ['connect'])
  t.false((await names('system', '')).includes('dial-stdio'))
})

test.serial('containers are those that the command can be for', async (t) => {
  t.deepEqual(await names('stop', ''), ['web'])
  t.deepEqual(await names('start', ''), ['old'])
  t.deepEqual(await names('rm', ''), ['old', 'web'])
  t.deepEqual(await names('rm', '-f', 'web', ''), ['old'])
})

test.serial('a value of a flag is no argument', async (t) => {
  t.deepEqual(await names('run', '--name', 'web', 'ngi'), ['nginx', 'nginx:latest'])
  t.deepEqual(await names('run', '-d', '--network', ''), ['front'])
  t.deepEqual(await names('run', '--restart=un'), ['--restart=unless-stopped'])
  t.deepEqual(await names('run', '--restart', 'un'), ['unless-stopped'])
  t.deepEqual(await names('run', 'nginx', '--rest'), [])
})

test("the program's own flags are read: they say which engine is asked", async (t) => {
  t.deepEqual(await names('-H', `unix://${socket}`, 'stop', ''), ['web'])
  t.deepEqual(await names('--log-level', 'w'), ['warn'])
})

test.serial('bash gets what follows the colon that it took the word apart at', async (t) => {
  const script = `source <(shoal completion bash); COMP_LINE=$1 COMP_POINT=\${#1}; shift
    COMP_WORDS=("$@") COMP_CWORD=$(($#-1)); _shoal; echo "\${COMPREPLY[*]}"`
  const press = async (line: string, ...words: string[]): Promise<string> =>
    (await promisify(execFile)('bash', ['-c', script, 'bash', line, ...words], { env })).stdout.trim()
  t.is(await press('shoal rmi host:5000/a', 'shoal', 'rmi', 'host', ':', '5000/a'), '5000/app:2')
  t.is(await press('shoal rmi nginx:', 'shoal', 'rmi', 'nginx', ':'), 'latest')
  t.is(await press('shoal run --restart=un', 'shoal', 'run', '--restart', '=', 'un'), 'unless-stopped')
  t.is(await press('shoal stop ', 'shoal', 'stop', ''), 'web')
})

test.serial('there is a script for each shell', async (t) => {
  const script = async (shell: string) => (await promisify(execFile)('bin/shoal', ['completion', shell])).stdout
  for (const shell of ['bash', 'zsh', 'fish']) t.regex(await script(shell), /__complete/)
  await t.throwsAsync(script('csh'), { message: /unknown shell "csh"/ })
})

test.serial('bash reads each completed name as one word, and names with control characters are left out', async (t) => {
  const script = `source <(shoal completion bash); COMP_LINE="shoal volume rm $1"; COMP_POINT=\${#COMP_LINE}
    COMP_WORDS=(shoal volume rm "$1") COMP_CWORD=3; _shoal; eval "printf '%s\\n' \${COMPREPLY[*]}"`
  const press = async (typed: string): Promise<string[]> =>
    (await promisify(execFile)('bash', ['-c', script, 'bash', typed], { env })).stdout.trimEnd().split('\n')
  t.deepEqual(await press(''), ODD_NAMES)
  t.deepEqual(await press('x\\ '), [ODD_NAMES[2]])
})
