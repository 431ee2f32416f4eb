// The site of `npm run release`, as apt and the commands of the install page see it. The packages are small ones.
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { gzipSync } from 'node:zlib'
import anyTest, { type ExecutionContext } from 'ava'
import { FORMAT, ROLLBACK_MIN } from '../../src/daemon/data-root-format.js'
import { readPage } from '../docs/pages.js'
import { type Result, run } from '../support/run.js'
import { requireProgram } from '../support/skip.js'

const test = anyTest.serial
const { deb } = (await import(resolve('scripts/package/deb.mjs'))) as {
  deb(o: { tree: string; arch: string; version: string; out: string; level: number }): string
}

const dir = mkdtempSync(join(tmpdir(), 'shoal-release-'))
const env = { PATH: process.env.PATH, GNUPGHOME: join(dir, 'gnupg'), LC_ALL: 'C' }
const server = createServer((req, res) => {
  readFile(join(dir, decodeURIComponent(req.url!))).then(
    (content) => res.end(content),
    () => res.writeHead(404).end(),
  )
})

function put(path: string, content: string | Buffer): string {
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, content)
  return path
}

function makePackage(
  version: string,
  { arch = process.arch as string, content = '', components = [] as object[] } = {},
): string {
  const out = mkdtempSync(join(dir, 'package-'))
  put(join(out, 'tree/etc/shoal/daemon.json'), `{}${content}`)
  put(
    join(out, 'tree/usr/share/shoal/sbom.cdx.json'),
    JSON.stringify({ version, components: components.length > 0 ? components : undefined }),
  )
  return deb({ tree: join(out, 'tree'), arch, version, out, level: 0 })
}

const urlOf = (site: string): string => `http://127.0.0.1:${(server.address() as AddressInfo).port}/${site}`

function release(site: string, key: string, ...packages: string[]): Promise<Result> {
  const args = ['--key', key, '--site', `${urlOf(site)}/`, '--out', join(dir, site)]
  return run(process.execPath, ['scripts/release.mjs', ...args, ...packages.flatMap((p) => ['--package', p])], { env })
}

function succeeded(t: ExecutionContext, { status, stdout, stderr }: Result): string {
  t.is(status, 0, stdout + stderr)
  return stdout
}

const manualBlock = (text: string): string =>
  readPage('docs/reference/install.md').blocks.find((block) => block.text.includes(text))!.text

/** Returns a shell whose apt has its own root directory, and downloads packages without installing them. */
function makeHost(site: string): (script: string) => Promise<Result> {
  const root = mkdtempSync(join(dir, 'host-'))
  const dirs = ['etc/apt/sources.list.d', 'etc/apt/apt.conf.d', 'etc/apt/preferences.d', 'usr/share/keyrings']
  for (const path of [...dirs, 'var/lib/apt/lists/partial', 'var/cache/apt/archives/partial', 'var/log/apt'])
    mkdirSync(join(root, path), { recursive: true })
  const architecture = execFileSync('dpkg', ['--print-architecture'], { encoding: 'utf8' })
  const installed = (name: string): string =>
    `Package: ${name}\nStatus: install ok installed\nVersion: 9\nArchitecture: ${architecture}\n`
  const status = put(join(root, 'status'), ['init-system-helpers', 'libc6', 'passwd'].map(installed).join(''))
  const config = `Dir "${root}"; Dir::State::status "${status}"; APT::Sandbox::User "root";
APT::Get::Download-Only "true"; APT::Get::Assume-Yes "true"; Acquire::Retries "0";\n`
  const hostEnv = { ...env, APT_CONFIG: put(join(root, 'apt.conf'), config), SITE: urlOf(site) }
  return (script) => {
    const relocated = script
      .replaceAll('sudo ', '')
      .replaceAll(/ \/(usr|etc)\//g, ` ${root}/$1/`)
      .replace('apt update', `sed -i 's|By: /usr/|By: ${root}/usr/|' etc/apt/sources.list.d/*; apt update`)
    return run('sh', ['-ec', relocated], { cwd: root, env: hostEnv })
  }
}

test.before(async () => {
  for (const program of ['apt', 'apt-ftparchive', 'curl', 'gpg', 'gpgv']) requireProgram(program)
  mkdirSync(env.GNUPGHOME, { mode: 0o700 })
  const gpg = (...args: string[]): Buffer =>
    execFileSync('gpg', ['--batch', '--passphrase', '', ...args], { env, stdio: 'pipe' })
  for (const name of ['test-first', 'test-second']) gpg('--quick-generate-key', name, 'ed25519', 'sign')
  put(join(dir, 'secret.asc'), gpg('--armor', '--export-secret-keys', 'test-first'))
  put(join(dir, 'public.asc'), gpg('--armor', '--export', 'test-first'))
  await once(server.listen(0, '127.0.0.1'), 'listening')
})
test.after.always(async () => {
  server.close()
  if (existsSync(env.GNUPGHOME)) await run('gpgconf', ['--kill', 'gpg-agent'], { env })
  rmSync(dir, { recursive: true })
})

test('apt gets the newest version by the commands of the manual, and earlier ones stay', async (t) => {
  const otherArch = process.arch === 'x64' ? 'arm64' : 'x64'
  succeeded(t, await release('site', 'test-first', makePackage('0.2.0'), makePackage('0.2.1-dev.7.gabcdef0')))
  const host = makeHost('site')
  const { stdout, stderr } = await host(manualBlock('shoal.sources'))
  t.regex(stdout, /Get:1 .* shoal \w+ 0\.2\.1~dev\.7\.gabcdef0 /, stderr)
  t.notRegex(stderr, /^[EW]: /m)

  // The same key, from a file.
  const added = [makePackage('0.2.1'), makePackage('0.2.2', { arch: otherArch })]
  succeeded(t, await release('site', join(dir, 'secret.asc'), ...added))
  const versions = succeeded(t, await host('apt update >&2; apt-cache madison shoal')).match(/(?<=shoal \| +)\S+/g)
  t.deepEqual([...versions!], ['0.2.1', '0.2.1~dev.7.gabcdef0', '0.2.0'])
  t.regex(succeeded(t, await host('apt install shoal=0.2.0')), /Download complete/)
  const record = succeeded(t, await host('apt-cache show shoal=0.2.1'))
  t.true(
    record.includes(`\nShoal-Data-Format: ${FORMAT}\nShoal-Rollback-Min: ${ROLLBACK_MIN.replace('-', '~')}\n`),
    record,
  )
  t.is(
    readFileSync(join(dir, `site/releases/0.2.1/shoal-0.2.1-linux-${process.arch}.cdx.json`), 'utf8'),
    '{"version":"0.2.1"}',
  )
})

test('apt refuses a site that another key has signed, and a package that was changed', async (t) => {
  const file = makePackage('0.2.0')
  succeeded(t, await release('changed', 'test-first', file))
  const host = makeHost('changed')
  const addSource = manualBlock('shoal.sources').replace(/^.*apt (update|install).*$/gm, '')
  succeeded(t, await host(addSource))
  succeeded(t, await release('changed', 'test-second', file))
  const wrongKey = await host('apt update')
  t.is(wrongKey.status, 100)
  t.regex(wrongKey.stderr, /NO_PUBKEY|Missing key/)
  t.regex((await host('apt install shoal')).stderr, /Unable to locate package shoal/)

  succeeded(t, await host(`${addSource}\napt update`))
  const released = join(dir, 'changed/releases/0.2.0', file.split('/').at(-1)!)
  writeFileSync(released, readFileSync(released).reverse())
  t.regex((await host('apt install shoal')).stderr, /Hash Sum mismatch/)
  t.regex((await release('changed', 'test-second', makePackage('0.2.1'))).stderr, /0\.2\.0.* does not match SHA256SUMS/)
})

test('the commands of the manual verify an archive, and refuse changed checksums or a changed archive', async (t) => {
  const name = 'shoal-0.2.0-linux-x64.tar.gz'
  const commands = manualBlock('gpgv').replaceAll(/\d+\.\d+\.\d+/g, '0.2.0')
  succeeded(t, await release('archives', 'test-first', put(join(dir, name), gzipSync('archive'))))
  const verify = (): Promise<Result> => makeHost('archives')(commands)
  t.is(succeeded(t, await verify()), `${name}: OK\n`)
  appendFileSync(join(dir, 'archives/releases/0.2.0', name), 'x')
  t.like(await verify(), { status: 1, stdout: `${name}: FAILED\n` })
  appendFileSync(join(dir, 'archives/releases/0.2.0/SHA256SUMS'), '\n')
  const { status, stderr } = await verify()
  t.is(status, 1)
  t.regex(stderr, /BAD signature/)
})

test('bad input is refused with one line, and the site stays as it was', async (t) => {
  const file = makePackage('0.2.0')
  succeeded(t, await release('refusals', 'test-first', file))
  const state = (): string => execFileSync('find', [join(dir, 'refusals'), '-printf', '%p %T@\n'], { encoding: 'utf8' })
  const before = state()
  const next = makePackage('0.2.1')
  const script = (...args: string[]): Promise<Result> =>
    run(process.execPath, ['scripts/release.mjs', ...args], { env })
  const cases: [Promise<Result>, RegExp][] = [
    [
      release('refusals', 'test-first', next, makePackage('0.2.0', { content: ' ' })),
      /already released .* other content/,
    ],
    [release('refusals', 'test-third', next), /^--key test-third: no such file or key/],
    [release('refusals', 'test-', next), /found 2 secret keys/],
    [release('refusals', join(dir, 'public.asc'), next), /found 0 secret keys/],
    [release('refusals', 'package.json', next), /not an OpenPGP key/],
    [release('refusals', 'test-first', next, 'absent.deb'), /^--package absent.deb: no such file/],
    [release('refusals', 'test-first', put(join(dir, 'cut.deb'), readFileSync(next).subarray(0, 200))), /dpkg-deb/],
    [release('refusals', 'test-first', put(join(dir, 'shoal-0.2.1-linux-x64.tar.gz'), 'text')), /is damaged/],
    [script('--key', 'test-first'), /^--site is required/],
    [script('--key', 'test-first', '--site', 'example.com'), /^--site example.com: specify an https/],
    [script('--key', 'test-first', '--site', 'https://a:b@example.com'), /must not contain credentials/],
  ]
  for (const [result, message] of cases) {
    const { status, stderr } = await result
    t.is(status, 1, String(message))
    t.regex(stderr, message)
    t.is(stderr.trim().split('\n').length, 1, stderr)
  }
  t.is(state(), before)
})

test('the SBOM names the runtime, its OpenSSL, and every library that native/Makefile links', async (t) => {
  interface Component {
    readonly name: string
    readonly version: string
    readonly purl: string
    readonly cpe?: string
    readonly licenses?: object[]
  }
  const { sbom } = (await import(resolve('scripts/package/sbom.mjs'))) as {
    sbom(of: object): { components: Component[]; serialNumber: string }
  }
  const openssl = { name: 'openssl', version: '3.6.5', build: 'h1_0', subdir: 'linux-64', license: 'Apache-2.0' }
  const { components, serialNumber } = sbom({
    build: { version: '0.2.0', commit: 'abc' },
    architecture: 'amd64',
    modules: new Set(['node_modules/@grpc/grpc-js']),
    runtime: {
      packages: [openssl, { ...openssl, name: 'nodejs', version: '26.10.0' }],
      versions: { node: '26.10.0', openssl: '3.5.0', llhttp: '9.4.1', napi: '10' },
    },
  })
  const versionsOf = (name: string): string[] => components.filter((c) => c.name === name).map((c) => c.version)
  t.deepEqual(['nodejs', 'openssl', 'llhttp', 'napi'].map(versionsOf), [['26.10.0'], ['3.6.5'], ['9.4.1'], []])
  t.is(components[0]!.cpe, 'cpe:2.3:a:openssl:openssl:3.6.5:*:*:*:*:*:*:*')
  t.true(components.some((c) => c.purl.startsWith('pkg:npm/%40grpc/grpc-js@1.')))
  for (const { name, version } of components) t.regex(version, /^\d+[.:]\d/, name)
  t.regex(serialNumber, /^urn:uuid:[0-9a-f-]{36}$/)
  for (const { name, licenses } of components) t.is(licenses?.length, 1, name)

  const libraries = new Set(readFileSync('native/Makefile', 'utf8').match(/(?<= -l(?::lib)?)[\w-]+/g))
  t.true(libraries.has('ssl'))
  for (const library of libraries) {
    const owner = execFileSync('dpkg-query', ['--search', `*-linux-gnu/lib${library}.a`], { encoding: 'utf8' }).split(
      ':',
    )[0]!
    t.is(
      versionsOf(owner).length,
      1,
      `-l${library} is of ${owner}: add it to LINKED_LICENSES in scripts/package/copyright.mjs`,
    )
  }
})

test('a release names what is outdated in it, and what it failed to check', async (t) => {
  const { distro } = (await import(resolve('scripts/package/sbom.mjs'))).hostDistribution()
  const linked = (name: string, version: string) => ({ name, version, purl: `pkg:deb/d/${name}@1?distro=${distro}` })
  const node = { name: 'nodejs', version: '26.9.0', purl: 'pkg:conda/nodejs@26.9.0?subdir=linux-64' }
  const file = makePackage('0.3.0', {
    components: [node, linked('libssl-dev', '3.0.9-1'), linked('musl-dev', '1.2-1')],
  })
  const root = join(dir, 'build-host')
  const offer = (name: string, version: string) => `Package: ${name}\nVersion: ${version}\nArchitecture: all\n\n`
  const index = put(join(root, 'source/Packages'), offer('libssl-dev', '3.0.22-1') + offer('musl-dev', '1.2-1'))
  put(join(root, 'etc/apt/sources.list'), `deb [trusted=yes] copy:${root}/source ./\n`)
  const APT_CONFIG = put(join(root, 'apt.conf'), `Dir "${root}"; APT::Sandbox::User "root";\n`)
  const plan = JSON.stringify({ actions: { LINK: [{ name: 'nodejs', version: '26.10.0' }] } })
  writeFileSync(join(root, 'micromamba'), `#!/bin/sh\necho '${plan}'\n`, { mode: 0o755 })
  const out = join(dir, 'outdated')
  const args = [
    'scripts/release.mjs',
    '--key',
    'test-first',
    '--site',
    urlOf('outdated'),
    '--out',
    out,
    '--package',
    file,
  ]
  const options = { env: { ...env, APT_CONFIG, PATH: `${root}:${env.PATH}` } }

  const strict = await run(process.execPath, [...args, '--fail-on-outdated'], options)
  t.regex(strict.stderr, /nodejs 26\.9\.0 is outdated, conda-forge has 26\.10\.0/)
  t.regex(strict.stderr, /libssl-dev 3\.0\.9-1 is outdated, apt has 3\.0\.22-1/)
  t.notRegex(strict.stderr, /musl/)
  t.is(strict.status, 1)
  t.false(existsSync(out))

  rmSync(index)
  const offline = await run(process.execPath, args, options)
  succeeded(t, offline)
  t.regex(offline.stderr, /failed to check libssl-dev, musl-dev in apt/)
})
