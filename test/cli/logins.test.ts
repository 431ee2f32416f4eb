// Where `shoal` keeps logins and finds them: docker's configuration file, credential helpers, the environment.
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import test, { type ExecutionContext } from 'ava'

const SHOAL = join(process.cwd(), 'bin/shoal')

interface Home {
  readonly config: () => Record<string, unknown>
  /** What the engine was asked: path, login, body. */
  readonly asked: { readonly path: string; readonly auth: unknown; readonly body: string }[]
  readonly helper: () => string
  run(
    line: readonly string[],
    more?: { input?: string; env?: NodeJS.ProcessEnv },
  ): Promise<{ out: string; err: string }>
}

/** A home with a configuration, an engine that takes every login, and a helper `test` that keeps its logins in files. */
async function home(t: ExecutionContext, config: object): Promise<Home> {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-logins-'))
  const bin = join(dir, 'bin')
  mkdirSync(bin)
  writeFileSync(join(dir, 'config.json'), JSON.stringify(config))
  const program = join(bin, 'docker-credential-test')
  writeFileSync(
    program,
    `#!/bin/sh
cd ${dir}; read -r said; echo "$1 $said" >> helper
case $1 in
get) cat "login-$(echo "$said" | tr -d /:)" 2>/dev/null || { echo "credentials not found in native keychain"; exit 1; } ;;
list) echo '{"private.example":"joe"}' ;;
esac
`,
  )
  chmodSync(program, 0o755)
  writeFileSync(
    join(dir, 'login-private.example'),
    '{"ServerURL":"private.example","Username":"joe","Secret":"s3cret"}',
  )
  writeFileSync(join(dir, 'login-acr.example'), '{"ServerURL":"acr.example","Username":"<token>","Secret":"identity"}')
  const asked: Home['asked'] = []
  const decode = (header: unknown): unknown => JSON.parse(Buffer.from(String(header ?? 'e30'), 'base64url').toString())
  const engine = createServer(async (request, response) => {
    const { headers, url = '' } = request
    asked.push({
      path: url.replace(/^\/v[\d.]+/, ''),
      auth: decode(headers['x-registry-auth'] ?? headers['x-registry-config']),
      body: await text(request),
    })
    response.setHeader('content-type', 'application/json')
    response.end(url.includes('/auth') ? '{"Status":"Login Succeeded"}' : '{"Id":"1","status":"done"}\n')
  })
  engine.listen(join(dir, 'sock'))
  await once(engine, 'listening')
  t.teardown(() => {
    engine.closeAllConnections()
    engine.close()
    rmSync(dir, { recursive: true, force: true })
  })
  return {
    config: () => JSON.parse(readFileSync(join(dir, 'config.json'), 'utf8')),
    asked,
    helper: () => (existsSync(join(dir, 'helper')) ? readFileSync(join(dir, 'helper'), 'utf8').trim() : ''),
    run: (line, { input = '', env = {} } = {}) =>
      new Promise((resolve, reject) => {
        const all = {
          PATH: `${bin}:${process.env.PATH}`,
          DOCKER_CONFIG: dir,
          DOCKER_HOST: `unix://${dir}/sock`,
          ...env,
        }
        const child = execFile(SHOAL, line, { env: all }, (e, out, err) =>
          e ? reject(new Error(err)) : resolve({ out, err }),
        )
        child.stdin!.end(input)
      }),
  }
}

test('a login is taken from the helper of its registry, an identity token as such', async (t) => {
  const h = await home(t, { credsStore: 'test', credHelpers: { 'other.example': 'missing' } })
  await h.run(['pull', '-q', 'private.example/x'])
  t.deepEqual(h.asked.at(-1)!.auth, { username: 'joe', password: 's3cret', serveraddress: 'private.example' })
  await h.run(['pull', '-q', 'acr.example/x'])
  t.like(h.asked.at(-1)!.auth, { identitytoken: 'identity', password: '' })
  await h.run(['pull', '-q', 'busybox'])
  t.deepEqual(h.asked.at(-1)!.auth, {})
  const { err } = await h.run(['pull', '-q', 'other.example/x'])
  t.is(
    err,
    'WARNING: credential helper docker-credential-missing: not found in PATH; install it, or remove it from config.json\n',
  )
  t.is(h.helper(), 'get private.example\nget acr.example\nget https://index.docker.io/v1/')
})

test('a login goes to the configured store and leaves nothing in clear', async (t) => {
  const h = await home(t, { credsStore: 'test' })
  const { out, err } = await h.run(['login', '-u', 'me', '--password-stdin', 'new.example'], { input: 'pw\n' })
  t.is(out, 'Login Succeeded\n')
  t.is(err, '')
  t.deepEqual(h.config(), { credsStore: 'test', auths: { 'new.example': {} } })
  t.is(h.helper(), 'store {"ServerURL":"new.example","Username":"me","Secret":"pw"}')
  await h.run(['logout', 'private.example'])
  t.regex(h.helper(), /erase private\.example$/)
})

test('without a store a login is in the file, with a warning, and found under the names of old clients', async (t) => {
  const auth = Buffer.from('old:pw').toString('base64')
  const h = await home(t, { auths: { 'https://old.example/v1/': { auth } } })
  await h.run(['pull', '-q', 'old.example/x'])
  t.like(h.asked.at(-1)!.auth, { username: 'old', password: 'pw' })
  const { err } = await h.run(['login', '-u', 'me', '--password-stdin', 'new.example'], { input: 'pw' })
  t.regex(err, /stored unencrypted/)
  t.like(h.config(), { auths: { 'new.example': { auth: Buffer.from('me:pw').toString('base64') } } })
  t.is((await h.run(['logout', 'new.example'])).out, 'Removing login credentials for new.example\n')
  t.deepEqual(Object.keys(h.config().auths as object), ['https://old.example/v1/'])
})

test('DOCKER_AUTH_CONFIG of a CI system comes before the file', async (t) => {
  const auth = (user: string): string => Buffer.from(`${user}:pw`).toString('base64')
  const h = await home(t, { auths: { 'a.example': { auth: auth('file') } } })
  const env = { DOCKER_AUTH_CONFIG: JSON.stringify({ auths: { 'a.example': { auth: auth('ci') } } }) }
  await h.run(['pull', '-q', 'a.example/x'], { env })
  t.like(h.asked.at(-1)!.auth, { username: 'ci' })
})

test("containers get the configuration's proxies in both cases of letters, unless they were told otherwise", async (t) => {
  const h = await home(t, { proxies: { default: { httpProxy: 'http://p:3128', noProxy: 'localhost' } } })
  await h.run(['create', '-e', 'no_proxy=mine', 'x'])
  const created = h.asked.find((a) => a.path.startsWith('/containers/create'))!
  t.deepEqual((JSON.parse(created.body) as { Env: string[] }).Env, [
    'no_proxy=mine',
    'HTTP_PROXY=http://p:3128',
    'http_proxy=http://p:3128',
    'NO_PROXY=localhost',
  ])
})
