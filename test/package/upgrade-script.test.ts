// packaging/upgrade.sh with the real apt, dpkg and gpg, in a directory that is their root. systemd and the daemon are
// imitated; `npm run soak -- maintenance` has the real ones.
import { execFile, execFileSync, spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import test, { type ExecutionContext } from 'ava'
import { aptInstallScript, installScript } from '../../src/cli/node/ssh.js'
import { requireRoot } from '../support/root.js'
import { requireProgram } from '../support/skip.js'
import { until } from '../support/until.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-upgrade-script-'))
const pool = join(dir, 'pool')
const gpg = (...args: string[]): Buffer =>
  execFileSync('gpg', ['--homedir', join(dir, 'gnupg'), '--batch', '--quiet', ...args], { stdio: 'pipe' })

/** By version: what its daemon does, and further fields of its control file. */
const PACKAGES: Readonly<Record<string, readonly [string, string]>> = {
  '0.2.0': ['works', 'Shoal-Rollback-Min: 0.2.0'],
  '0.2.1': ['works', 'Shoal-Rollback-Min: 0.2.0'],
  '0.2.2': ['exits', 'Shoal-Rollback-Min: 0.2.0'],
  '0.2.3': ['hangs', 'Shoal-Rollback-Min: 0.2.0'],
  '0.2.4': ['works', 'Shoal-Rollback-Min: 0.2.0\nInstalled-Size: 999999999999'],
  '0.2.5': ['works', 'Shoal-Rollback-Min: 0.2.0\nDepends: libmissing'],
  '0.3.0': ['works', 'Shoal-Rollback-Min: 0.3.0'],
}

const SYSTEMCTL = `#!/bin/sh
read -r version behaviour <"$DPKG_ROOT/usr/lib/shoal/daemon"
[ "$behaviour" != works ] || echo "$version 7" >"$DPKG_ROOT/run/job/ready"
case "$*" in
  *MainPID*) echo 7 ;;
  *ActiveState*) echo activating ;;
  *NRestarts*) if [ "$behaviour" = exits ]; then echo 3; else echo 0; fi ;;
esac
`

function put(path: string, content: string | Buffer, mode = 0o644): void {
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, content, { mode })
}

const sha256 = (content: string | Buffer): string => createHash('sha256').update(content).digest('hex')

test.serial.before(requireRoot)
test.serial.before(() => {
  for (const program of ['apt-get', 'dpkg-deb', 'gpg']) requireProgram(program)
  chmodSync(dir, 0o755)
  mkdirSync(join(dir, 'gnupg'), { mode: 0o700 })
  for (const name of ['owner', 'other'])
    gpg('--passphrase', '', '--quick-generate-key', name, 'ed25519', 'sign', 'never')
  mkdirSync(pool)
  for (const [version, [behaviour, fields]] of Object.entries(PACKAGES)) {
    const tree = join(dir, `tree-${version}`)
    put(join(tree, 'usr/lib/shoal/daemon'), `${version} ${behaviour}\n`)
    put(join(tree, 'usr/lib/shoal/a program'), version, 0o755)
    symlinkSync('a program', join(tree, 'usr/lib/shoal/link'))
    put(join(tree, 'usr/share/doc/shoal/README'), '')
    put(join(tree, 'DEBIAN/postinst'), `#!/bin/sh\necho ${version} >"$DPKG_ROOT/configured"\n`, 0o755)
    put(join(tree, 'etc/shoal/daemon.json'), '{}')
    put(join(tree, 'DEBIAN/conffiles'), '/etc/shoal/daemon.json\n')
    put(
      join(tree, 'DEBIAN/control'),
      `Package: shoal\nVersion: ${version}\nArchitecture: all\nMaintainer: Test <root@localhost>\n${fields}\nDescription: test\n`,
    )
    execFileSync('dpkg-deb', ['-Zgzip', '--build', tree, join(pool, `${version}.deb`)])
  }
})
test.after.always(() => {
  if (existsSync(join(dir, 'gnupg'))) execFileSync('gpgconf', ['--homedir', join(dir, 'gnupg'), '--kill', 'all'])
  rmSync(dir, { recursive: true })
})

/** A host with 0.2.0 and a signed apt source. */
class Host {
  readonly root = mkdtempSync(join(dir, 'host-'))
  readonly site = join(this.root, 'site')
  /** The paths of the uploaded packages, by version. */
  readonly #uploads = new Map<string, string>()
  readonly #env = {
    PATH: `${this.root}/bin:/usr/sbin:/usr/bin:/sbin:/bin`,
    APT_CONFIG: join(this.root, 'apt.conf'),
    DPKG_ROOT: this.root,
    DPKG_ADMINDIR: join(this.root, 'var/lib/dpkg'),
    SHOAL_LOCK_TIMEOUT: '1',
    SHOAL_START_TIMEOUT: '2',
    SHOAL_STABLE_TIME: '1',
  }

  constructor(t: ExecutionContext, versions = Object.keys(PACKAGES)) {
    const { root, site } = this
    t.timeout(120_000)
    chmodSync(root, 0o755)
    const dirs = [
      'etc/apt/apt.conf.d',
      'etc/apt/preferences.d',
      'var/cache/apt/archives/partial',
      'var/lib/apt/lists/partial',
      'var/log/apt',
      'run/job',
      'packages',
    ]
    for (const path of dirs) mkdirSync(join(root, path), { recursive: true })
    put(join(root, 'var/lib/dpkg/status'), '')
    put(join(root, 'bin/systemctl'), SYSTEMCTL, 0o755)
    put(
      this.#env.APT_CONFIG,
      `Dir "${root}/"; Dir::State::status "${root}/var/lib/dpkg/status"; DPkg::Options { "--root=${root}"; "--force-script-chrootless"; "--log=${root}/dpkg.log"; };\n`,
    )
    put(join(root, 'key.gpg'), gpg('--export', 'owner'))
    put(join(root, 'etc/apt/sources.list.d/shoal.list'), `deb [signed-by=${root}/key.gpg] copy:${site} ./\n`)
    const index = versions.map((version) => {
      const content = readFileSync(join(pool, `${version}.deb`))
      put(join(site, `${version}.deb`), content)
      const control = readFileSync(join(dir, `tree-${version}/DEBIAN/control`), 'utf8')
      return `${control}Filename: ./${version}.deb\nSize: ${content.length}\nSHA256: ${sha256(content)}\n\n`
    })
    const packages = index.join('')
    put(join(site, 'Packages'), packages)
    put(
      join(site, 'Release'),
      `Date: Thu, 01 Jan 2015 00:00:00 UTC\nSHA256:\n ${sha256(packages)} ${packages.length} Packages\n`,
    )
    this.sign('owner')
    this.dpkg(['--install', join(pool, '0.2.0.deb')])
  }

  /** Stores a package as the daemon does, for later runs with its version. Returns its path. */
  upload(version: string): string {
    const content = readFileSync(join(pool, `${version}.deb`))
    const path = join(this.root, 'uploads', `${sha256(content)}.deb`)
    put(path, content, 0o600)
    this.#uploads.set(version, path)
    return path
  }

  sign(key: string): void {
    gpg(
      '--yes',
      '--local-user',
      key,
      '--output',
      join(this.site, 'InRelease'),
      '--clearsign',
      join(this.site, 'Release'),
    )
  }

  dpkg(args: readonly string[], input = ''): string {
    return execFileSync(
      'dpkg',
      [`--root=${this.root}`, `--log=${this.root}/dpkg.log`, '--force-script-chrootless', ...args],
      {
        env: this.#env,
        input,
        encoding: 'utf8',
      },
    )
  }

  /** Resolves with a function that releases dpkg's lock. */
  async lock(t: ExecutionContext): Promise<() => void> {
    // dpkg holds its lock while it waits for the selections.
    const holder = spawn('dpkg', [`--root=${this.root}`, '--set-selections'], { stdio: ['pipe', 'ignore', 'ignore'] })
    t.teardown(() => holder.kill())
    await until('dpkg has its lock', () =>
      new RegExp(`WRITE +${holder.pid} `).test(readFileSync('/proc/locks', 'utf8')),
    )
    return () => holder.stdin.end()
  }

  shell(script: string) {
    return spawn('sh', ['-c', script], { env: this.#env })
  }

  get installed(): string {
    return readFileSync(join(this.root, 'usr/lib/shoal/daemon'), 'utf8').split(' ')[0]!
  }

  /** The script's result. `prefix`: a command that runs it. */
  async run(
    action: string,
    version: string,
    rollbackVersion = '0.2.0',
    prefix: readonly string[] = [],
  ): Promise<string> {
    const { root } = this
    rmSync(join(root, 'run/job/result'), { force: true })
    const script = [
      'sh',
      'packaging/upgrade.sh',
      action,
      version,
      rollbackVersion,
      `${root}/packages`,
      `${root}/run/job`,
      `${root}/run`,
      this.#uploads.get(version) ?? '',
    ]
    const [program, ...args] = [...prefix, ...script]
    await promisify(execFile)(program!, args, { env: this.#env })
    return readFileSync(join(root, 'run/job/result'), 'utf8').trim()
  }
}

test('a version is downloaded, installed, and rolled back without its source', async (t) => {
  const host = new Host(t)
  t.is(await host.run('download', '0.2.1'), 'ok')
  t.is(host.installed, '0.2.0')
  rmSync(host.site, { recursive: true })
  t.is(await host.run('install', '0.2.1'), 'ok')
  t.is(host.installed, '0.2.1')
  t.is(await host.run('download', '0.2.0'), 'ok')
  t.is(await host.run('install', '0.2.0'), 'ok')
  t.is(host.installed, '0.2.0')
  t.false(existsSync(join(host.root, 'run/when-stopped')))
})

for (const [version, reason] of [
  ['0.2.2', 'exits'],
  ['0.2.3', 'was not ready after 2 s'],
] as const)
  test(`if the new daemon ${reason}, the old package is installed again`, async (t) => {
    const host = new Host(t)
    t.is(await host.run('download', version), 'ok')
    t.is(
      await host.run('install', version),
      `it returned to 0.2.0, because the daemon of ${version} ${reason} (see journalctl -u shoald)`,
    )
    t.is(host.installed, '0.2.0')
  })

test('without a source, an upload is installed, rolled back and installed again, and daemon.json stays', async (t) => {
  const host = new Host(t, [])
  const path = (name: string): string => join(host.root, name)
  put(path('etc/shoal/daemon.json'), '{"debug":true}')
  rmSync(path('usr/share/doc/shoal/README'))
  put(path('packages/shoal_0.1.0.deb'), '')
  host.upload('0.2.1')
  for (const version of ['0.2.1', '0.2.0', '0.2.1']) {
    t.is(await host.run('download', version), 'ok')
    t.is(await host.run('install', version), 'ok')
    t.is(host.installed, version)
    t.is(readFileSync(path('configured'), 'utf8'), `${version}\n`)
    t.is(readlinkSync(path('usr/lib/shoal/link')), 'a program')
    t.is(statSync(path('usr/lib/shoal/link')).mode & 0o777, 0o755)
    t.is(readFileSync(path('etc/shoal/daemon.json'), 'utf8'), '{"debug":true}')
    t.deepEqual(readdirSync(path('packages')), ['shoal_0.2.0.deb', 'shoal_0.2.1.deb'])
  }
})

test('an upload gets the checks of a download, and is undone if its daemon exits', async (t) => {
  const host = new Host(t, [])
  put(host.upload('0.2.1'), 'damaged')
  t.regex(await host.run('download', '0.2.1'), /^the uploaded package of 0\.2\.1 is missing or damaged/)
  for (const [version, result] of [
    ['0.3.0', /cannot be rolled back/],
    ['0.2.5', /libmissing/],
    ['0.2.2', /^ok$/],
  ] as const) {
    host.upload(version)
    t.regex(await host.run('download', version), result)
  }
  t.regex(await host.run('install', '0.2.2'), /^it returned to 0\.2\.0/)
  t.is(host.installed, '0.2.0')
})

test('a wrong signature is refused, even for a version that was downloaded before', async (t) => {
  const host = new Host(t)
  t.is(await host.run('download', '0.2.1'), 'ok')
  host.sign('other')
  t.regex(await host.run('download', '0.2.1'), /^failed to download version 0\.2\.1: .*(signature|not signed)/)
  rmSync(join(host.site, 'InRelease'))
  t.regex(await host.run('download', '0.2.1'), /not signed/)
})

test('a package that differs from the signed index is refused', async (t) => {
  const host = new Host(t)
  put(join(host.site, '0.2.1.deb'), readFileSync(join(pool, '0.2.2.deb')))
  t.regex(await host.run('download', '0.2.1'), /^failed to download version 0\.2\.1: .*(mismatch|unexpected size)/)
  t.deepEqual(readdirSync(join(host.root, 'packages')), [])
})

test('a missing version is named, also if it is the one to roll back to', async (t) => {
  const host = new Host(t, ['0.2.1'])
  t.regex(await host.run('download', '9.9.9'), /^no apt source has version 9\.9\.9/)
  t.regex(await host.run('download', '0.2.1'), /^no apt source has the installed version 0\.2\.0.*--no-rollback$/)
  t.is(await host.run('download', '0.2.1', 'none'), 'ok')
})

test('a version that cannot be rolled back needs --no-rollback', async (t) => {
  const host = new Host(t)
  t.regex(await host.run('download', '0.3.0'), /^0\.3\.0 cannot be rolled back to 0\.2\.0.*--no-rollback$/)
  t.is(await host.run('download', '0.3.0', 'none'), 'ok')
})

test('a full disk fails the check', async (t) => {
  const host = new Host(t)
  t.regex(await host.run('download', '0.2.4'), /^the disk is full: \/usr\/lib\/shoal needs \d+ MiB/)
  const packages = join(host.root, 'packages')
  const fill = `mount -t tmpfs -o size=4k tmpfs ${packages} && echo >${packages}/.filler && exec "$@"`
  t.regex(await host.run('download', '0.2.1', '0.2.0', ['unshare', '--mount', 'sh', '-c', fill, 'sh']), /No space left/)
})

test('a missing dependency and a locked dpkg fail the check', async (t) => {
  const host = new Host(t)
  t.regex(await host.run('download', '0.2.5'), /^0\.2\.5 cannot be installed: .*libmissing/)
  await host.lock(t)
  t.regex(await host.run('download', '0.2.1'), /^apt cannot install packages: .*lock/)
})

test('with a hold and a default release, the package is upgraded or reinstalled, and stays on hold', async (t) => {
  const host = new Host(t)
  put(join(host.root, 'etc/apt/apt.conf.d/99default'), 'APT::Default-Release "bookworm";\n')
  host.dpkg(['--set-selections'], 'shoal hold\n')
  for (const [version, result] of [
    ['0.2.1', /^ok$/],
    ['0.2.2', /^it returned to 0\.2\.1/],
  ] as const) {
    t.is(await host.run('download', version), 'ok')
    t.regex(await host.run('install', version), result)
    t.is(host.installed, '0.2.1')
    t.regex(host.dpkg(['--get-selections']), /^shoal\s+hold$/m)
  }
})

test("an installation over SSH waits for dpkg's lock, and keeps an existing daemon.json", async (t) => {
  const host = new Host(t)
  host.dpkg(['--purge', 'shoal'])
  const settings = join(host.root, 'etc/shoal/daemon.json')
  put(settings, '{"debug":true}')
  const unlock = await host.lock(t)
  const script = host.shell(installScript('shoal.deb'))
  script.stdin.end(readFileSync(join(pool, '0.2.1.deb')))
  let output = ''
  script.stderr.on('data', (chunk) => {
    output += chunk
    if (output.includes('lock')) unlock()
  })
  t.is((await once(script, 'close'))[0], 0, output)
  t.is(host.installed, '0.2.1')
  t.is(readFileSync(settings, 'utf8'), '{"debug":true}')
})

test('an installation over SSH fails with the name of a dependency that the host cannot get', async (t) => {
  const script = new Host(t).shell(installScript('shoal.deb'))
  script.stdin.end(readFileSync(join(pool, '0.2.5.deb')))
  const [output, [status]] = await Promise.all([script.stderr.toArray(), once(script, 'close')])
  t.is(status, 1)
  t.regex(output.join(''), /Depends: libmissing/)
})

for (const lock of ['var/lib/apt/lists/lock', 'var/cache/apt/archives/lock'])
  test(`an installation from the apt sources waits for /${lock}`, async (t) => {
    const host = new Host(t, ['0.2.1'])
    const hold = "import fcntl, sys; f = open(sys.argv[1], 'w'); fcntl.lockf(f, fcntl.LOCK_EX); print(); input()"
    const holder = spawn(requireProgram('python3'), ['-uc', hold, join(host.root, lock)])
    t.teardown(() => holder.kill())
    await once(holder.stdout, 'data')
    // The lock is released when the script pauses.
    put(join(host.root, 'bin/sleep'), `#!/bin/sh\nkill ${holder.pid}\n`, 0o755)
    t.is((await once(host.shell(aptInstallScript(['shoal'])), 'exit'))[0], 0)
    t.is(host.installed, '0.2.1')
  })

test('an apt source that fails is named only if the installation fails', async (t) => {
  const host = new Host(t, ['0.2.1'])
  put(join(host.root, 'etc/apt/sources.list.d/gone.list'), `deb copy:${host.root}/gone ./\n`)
  t.is((await once(host.shell(aptInstallScript(['shoal'])), 'exit'))[0], 0)
  const output = await host.shell(aptInstallScript(['restic'])).stderr.toArray()
  t.regex(output.join(''), /Unable to locate package restic\nE: .*\/gone/)
})
