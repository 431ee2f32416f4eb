// The package with only the command, as npm installs it. This file also runs on macOS.
import { execFileSync, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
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
const shoal = (...args: string[]): Running =>
  start('env', [...prefix, join(dir, 'bin/shoal'), ...args], { cwd: dir, env: { PATH: process.env.PATH, HOME: dir } })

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

test('commands that need a host say so by name', async (t) => {
  for (const command of ['lab up', 'migrate docker'])
    t.like(await shoal(...command.split(' ')).done, {
      status: 1,
      stderr: `"shoal ${command}" is not in the package shoal-cli: run it on a Linux host that has shoald\n`,
    })
})
