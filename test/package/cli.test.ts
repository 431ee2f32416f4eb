// The package with only the command, as npm installs it. This file also runs on macOS.
import { execFileSync, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import test from 'ava'
import { type Running, start } from '../support/run.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-cli-'))
const installed = join(dir, 'lib/node_modules/shoal-cli')
const socket = join(dir, 'api.sock')
const script = (name: string) => import(resolve('scripts', name))
let file: string
let engine: Server

/** Root runs the command as an ordinary user without /proc, where such a user can run Node.js. */
const UNPRIVILEGED = [
  ...['unshare', '--mount', 'sh', '-c'],
  'mount -t tmpfs none /proc && exec setpriv --reuid 65534 --regid 65534 --clear-groups "$@"',
  'sh',
]
const prefix = spawnSync('env', [...UNPRIVILEGED, 'node', '-v']).status === 0 ? UNPRIVILEGED : []
const shoalWith = (env: NodeJS.ProcessEnv, ...args: string[]): Running =>
  start('env', [...prefix, join(dir, 'bin/shoal'), ...args], { cwd: dir, env: { PATH: process.env.PATH, ...env } })
const shoal = (...args: string[]): Running => shoalWith({ HOME: dir }, ...args)

/** Creates a directory that belongs to the user who runs the command. */
function ownDirectory(name: string, mode = 0o755): string {
  const path = join(dir, name)
  mkdirSync(path)
  chmodSync(path, mode)
  if (prefix.length > 0) chownSync(path, 65534, 65534)
  return path
}

test.before(async () => {
  chmodSync(dir, 0o755)
  file = await (await script('package/cli.mjs')).cliPackage({ build: { version: '1.2.3' }, out: dir })
  execFileSync('npm', ['install', '--global', '--offline', '--prefix', dir, '--cache', join(dir, 'cache'), file])
  engine = await (await script('mock-engine.mjs')).mockEngine(socket)
  chmodSync(socket, 0o666)
})
test.after.always(() => {
  engine?.close()
  rmSync(dir, { recursive: true, force: true })
})

test('the package is small, and has no binaries, dependencies or install scripts', async (t) => {
  t.true(statSync(file).size < 5e6)
  const { scripts, dependencies, cpu } = JSON.parse(readFileSync(join(installed, 'package.json'), 'utf8'))
  t.deepEqual([scripts, dependencies, cpu], [undefined, undefined, undefined])
  for (const entry of readdirSync(installed, { recursive: true, withFileTypes: true }))
    if (entry.isFile()) t.regex(entry.name, /\.(c?js|json|css|html|svg|md)$|^[A-Z-]+$/)
  t.is((await shoal('--version').done).stdout, 'Shoal version 1.2.3\n')
  t.is((await script('release/site.mjs')).artifactsOf(file)[0].version, '1.2.3')
})

test('it starts a Compose project, and --env-file is not taken by Node.js', async (t) => {
  writeFileSync(join(dir, 'compose.yaml'), 'name: shop\nservices: {web: {image: $IMAGE}}')
  writeFileSync(join(dir, 'env'), 'IMAGE=web\nNODE_OPTIONS=--require=missing')
  const { status, stderr } = await shoal('-H', `unix://${socket}`, 'compose', '--env-file', 'env', 'up', '-d').done
  t.is(status, 0, stderr)
  t.regex(stderr, /shop-web-1 +Started/)
})

test('it serves the dashboard', async (t) => {
  const manager = createServer((request, response) => {
    if (request.url!.includes('/shoal/changes')) response.write('{"Reset":true,"Synced":true}\n')
    else response.writeHead(404).end('{}')
  })
  t.teardown(() => manager.close().closeAllConnections())
  await once(manager.listen(0, '127.0.0.1'), 'listening')
  const { running, done } = shoal('-H', `tcp://127.0.0.1:${(manager.address() as AddressInfo).port}`, 'dashboard')
  t.teardown(() => running.kill())
  const url = await Promise.race([once(running.stdout!, 'data'), done.then((r) => r.stderr)])
  t.regex(await (await fetch(String(url).trim())).text(), /<script/)
})

test('it reaches a registry without the daemon', async (t) => {
  const paths: string[] = []
  const registry = createServer((request, response) => {
    paths.push(request.url!)
    response.writeHead(404).end('{}')
  })
  t.teardown(() => registry.close())
  await once(registry.listen(0, '127.0.0.1'), 'listening')
  const { stderr } = await shoal('manifest', 'inspect', `127.0.0.1:${(registry.address() as AddressInfo).port}/a:1`)
    .done
  t.true(paths.includes('/v2/a/manifests/1'), stderr)
})

test('the common commands of its help have swarm and service, and no lab', async (t) => {
  const [, common] = (await shoal('--help').done).stdout.split(/^(?:Common )?Commands:$/m)
  t.deepEqual(common!.match(/(?<=^ {2})(lab|swarm|service)(?= {2})/gm), ['swarm', 'service'])
})

test('the second run takes the command from the compile cache', async (t) => {
  const HOME = ownDirectory('home')
  const ps = () => shoalWith({ HOME, NODE_DEBUG_NATIVE: 'COMPILE_CACHE' }, '-H', `unix://${socket}`, 'ps').done
  const accepted = /cli\/shoal\.cjs was accepted/
  t.notRegex((await ps()).stderr, accepted)
  const { stdout, stderr } = await ps()
  t.regex(stderr, accepted)
  t.regex(stdout, /^CONTAINER ID/)
  t.is(statSync(join(HOME, '.cache/shoal/compile-cache')).mode & 0o777, 0o700)
})

test('the compile cache keeps the four newest versions, below XDG_CACHE_HOME', async (t) => {
  const XDG_CACHE_HOME = ownDirectory('xdg')
  ownDirectory('xdg/shoal')
  const root = ownDirectory('xdg/shoal/compile-cache')
  for (const day of [3, 1, 5, 2, 4]) utimesSync(ownDirectory(`xdg/shoal/compile-cache/0.${day}`), 0, day * 86_400)
  await shoalWith({ XDG_CACHE_HOME }, '--version').done
  t.deepEqual(readdirSync(root).sort(), ['0.3', '0.4', '0.5', `1.2.3-node-${process.versions.node}`])
})

test('without a home of its own the command runs, and writes no cache', async (t) => {
  const TMPDIR = ownDirectory('shared', 0o1777)
  const readOnly = ownDirectory('read-only', 0o555)
  const missing = join(TMPDIR, 'missing')
  const environments = [{}, { HOME: TMPDIR }, { XDG_CACHE_HOME: TMPDIR }, { HOME: missing }, { HOME: readOnly }]
  for (const env of environments)
    t.deepEqual(await shoalWith({ TMPDIR, ...env }, '--version').done, {
      status: 0,
      stdout: 'Shoal version 1.2.3\n',
      stderr: '',
    })
  t.deepEqual(readdirSync(TMPDIR), [])
})

test('an older Node.js gets one line, before the cache is created', async (t) => {
  const HOME = ownDirectory('old-node')
  const preload = join(HOME, 'version.cjs')
  writeFileSync(preload, "Object.defineProperty(process.versions, 'node', { value: '24.16.0' })")
  const { status, stderr } = await shoalWith({ HOME, NODE_OPTIONS: `-r "${preload}"` }, 'ps').done
  t.is(status, 1)
  t.regex(stderr, /^Shoal needs Node\.js \d+ or newer, and .* is 24\.16\.0: install one from nodejs\.org\n$/)
  t.false(existsSync(join(HOME, '.cache')))
})

test('commands that need a host say so by name', async (t) => {
  for (const command of ['lab up', 'migrate docker'])
    t.like(await shoal(...command.split(' ')).done, {
      status: 1,
      stderr: `"shoal ${command}" is not in the package shoal-cli: run it on a Linux host that has shoald\n`,
    })
})
