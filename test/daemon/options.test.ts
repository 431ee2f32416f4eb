// Settings from flags and file: conflicts, mistakes, and what a reload may change.
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Ajv } from 'ajv'
import test from 'ava'
import { SCHEMAS } from '../../src/daemon/config-file.js'
import { type DaemonOptions, parseOptions } from '../../src/daemon/options.js'
import { planReload } from '../../src/daemon/reload.js'
import { FILE_ONLY, SETTINGS } from '../../src/daemon/settings.js'
import { writeCertificates } from '../support/api-certificates.js'
import { refusal } from '../support/refusal.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-options-'))
test.after.always(() => rmSync(dir, { recursive: true, force: true }))

let files = 0
function file(content: unknown): string {
  const path = join(dir, `${++files}.json`)
  writeFileSync(path, typeof content === 'string' ? content : JSON.stringify(content))
  return path
}
const parse = (content: unknown, ...flags: string[]): DaemonOptions =>
  parseOptions(['--config-file', file(content), ...flags], '1.0').options
const mistakes = (content: unknown, ...flags: string[]): string => refusal(() => parse(content, ...flags))

function writeOtherCertificates(out: string): void {
  execFileSync(process.execPath, [fileURLToPath(new URL('../../../certs/make.mjs', import.meta.url)), '--out', out])
}

/** Flags that name a bundle. */
function tlsFiles(write = writeCertificates): string[] {
  const out = mkdtempSync(join(dir, 'certs-'))
  write(out)
  return ['ca', 'cert', 'key'].flatMap((n) => [`--tls${n === 'ca' ? 'cacert' : n}`, join(out, 'server', `${n}.pem`)])
}

test('TLS files that cannot work are reported before anything is started', (t) => {
  const own = tlsFiles()
  const other = tlsFiles(writeOtherCertificates)
  const at = (files: string[], n: number, path: string): string[] => files.with(2 * n + 1, path)
  t.is(mistakes({}, '--tlsverify', ...own), '')
  t.regex(mistakes({}, '--tlsverify', ...at(own, 2, other[5]!)), /Could not load X509 key pair .*: key values mismatch/)
  t.regex(mistakes({}, '--tlsverify', ...at(own, 1, '/etc/passwd')), /Could not load X509 key pair .*: no start line/)
  t.regex(mistakes({}, '--tlsverify', ...at(own, 1, '/none')), /key pair .*: tlscert \/none: there is no such file/)
  t.regex(mistakes({}, '--tlsverify', ...at(own, 0, '/etc/passwd')), /could not read CA certificate "\/etc\/passwd"/)
})

test('the schema of each setting is valid', (t) => {
  const schema = { type: 'object', properties: Object.fromEntries(SCHEMAS) }
  t.notThrows(() => new Ajv({ allowUnionTypes: true }).compile(schema))
})

test('flags, file and defaults are put together', (t) => {
  const o = parse(
    {
      labels: ['a=b'],
      'log-opts': { 'max-size': '5m' },
      'default-ulimits': { nofile: { Soft: 1, Hard: 2 } },
      debug: true,
    },
    '--shutdown-timeout',
    '7',
  )
  t.like(o, {
    labels: ['a=b'],
    logOptions: { 'max-size': '5m' },
    defaultUlimits: [{ Name: 'nofile', Soft: 1, Hard: 2 }],
    logLevel: 'debug',
    shutdownTimeoutSeconds: 7,
    hosts: ['unix:///var/run/shoal/shoal.sock'],
  })
  t.is(parse('').logDriver, 'json-file', 'an empty file is an empty object')
})

test('a directive in both places is refused, lists as well', (t) => {
  const text = mistakes(
    { debug: true, labels: ['c=d'], runtimes: { x: { path: '/x' } }, hosts: ['unix:///a'] },
    '--debug',
    '--label',
    'a=b',
    '--add-runtime',
    'y=/y',
    '-H',
    'unix:///b',
  )
  t.regex(text, /specified both as a flag and in the configuration file: /)
  t.regex(text, /debug: \(from flag: true, from file: true\)/)
  t.regex(text, /labels: \(from flag: \[a=b\], from file: \[c=d\]\)/)
  t.regex(text, /runtimes: \(from flag: {"y":{"path":"\/y"}}, from file: {"x":{"path":"\/x"}}\)/)
  t.regex(text, /hosts: \(from flag: \[unix:\/\/\/b\], from file: \[unix:\/\/\/a\]\)/)
})

test('all mistakes of a file and of the flags are named at once', (t) => {
  const text = mistakes(
    {
      nonsense: 1,
      debug: 'yes',
      labels: ['novalue'],
      'log-level': 'loud',
      'registry-mirrors': ['ftp://x'],
      'insecure-registries': ['r:5000/x'],
      proxies: { 'http-proxy': 'http://:x' },
      dns: ['not-an-address'],
      mtu: 5,
      'log-driver': 'splunk',
      'default-runtime': 'fast',
      hosts: ['tcp://0.0.0.0', 'ftp://x', 'unix://relative'],
      tlsverify: true,
    },
    '--bip',
    '10.0.0.1',
    '--group',
    'no-such-group-here',
  )
  for (const expected of [
    /"nonsense" doesn't match any configuration option/,
    /debug must be boolean, not "yes"/,
    /log-level must be equal to one of the allowed values \(debug, .*\), not "loud"/,
    /label "novalue": use KEY=VALUE/,
    /registry mirror "ftp:\/\/x"/,
    /insecure registry "r:5000\/x": use HOST\[:PORT\]/,
    /proxy "http:\/\/:x": use http:/,
    /dns "not-an-address" is not an IP address/,
    /mtu 5: use 68 to 65535/,
    /no log driver named 'splunk' is registered/,
    /default runtime "fast" is not known/,
    /--host "ftp:\/\/x": use unix:/,
    /--host "unix:\/\/relative": the path must be absolute/,
    /bip "10.0.0.1": use ADDRESS\/BITS/,
    /group "no-such-group-here": there is no such group/,
    /Could not load X509 key pair \(cert: "", key: ""\): tlscert is needed with TLS; tlskey .*; tlscacert .*; create a bundle/,
  ])
    t.regex(text, expected)
  t.notRegex(text, /0\.0\.0\.0/, 'with TLS the port need not be named')
  t.regex(text, /^the configuration has 16 errors:\n/)
})

test('flags are written and read as those of dockerd', (t) => {
  t.like(
    parse(
      {},
      '-b=none',
      '-D=true',
      '--icc=false',
      '--no-new-privileges',
      '--default-shm-size',
      '1.5m',
      '--oom-score-adjust',
      '-500',
    ),
    {
      bridge: 'none',
      debug: true,
      icc: false,
      noNewPrivileges: true,
      defaultShmBytes: 1536 * 1024,
      oomScoreAdjust: -500,
    },
  )
  t.deepEqual(parse({}, '-H=unix:///a', '--host', 'unix:///a').hosts, ['unix:///a'], 'one socket, named twice')
  const files = tlsFiles()
  t.like(parse({}, '--tlsverify', ...files), { tls: true, tlsVerify: true, hosts: ['tcp://localhost:2376'] })
  t.like(parse({}, '--tlsverify=false', ...files), { tls: true, tlsVerify: false })
  t.like(parse({}, '--graph', '/old'), { dataRoot: '/old' })
  t.is(parse({ graph: '/old' }).dataRoot, '/old')
  t.like(parse({ 'default-shm-size': '64M', 'max-concurrent-downloads': null, labels: ['a=b', 'a=b'] }), {
    defaultShmBytes: 64 << 20,
    maxConcurrentDownloads: 3,
    labels: ['a=b'],
  })
  t.like(parse({ runtimes: { vm: { path: 'vm', runtimeArgs: ['--debug'] } }, 'default-runtime': 'runc' }).runtimes, {
    vm: { path: 'vm', runtimeArgs: ['--debug'] },
  })
  t.throws(() => parse({}, '--icc=maybe'), { message: /use true or false/ })
})

test('builder.gc limits the build cache', (t) => {
  const gc = (setting: object): DaemonOptions['buildCache'] => parse({ builder: { gc: setting } }).buildCache
  t.deepEqual(parse({}).buildCache, { isOff: false, keepBytes: null, policies: [] })
  t.like(gc({ enabled: false, defaultKeepStorage: '20 GB' }), { isOff: true, keepBytes: 20 * 2 ** 30 })
  t.deepEqual(
    gc({ policy: [{ keepStorage: '1GB', filter: ['unused-for=2h30m', 'type=source.local'] }, { all: true }] }).policies,
    [
      { all: false, filters: { type: ['source.local'] }, keepMs: 9_000_000, keepBytes: 2 ** 30 },
      { all: true, filters: {}, keepMs: 0, keepBytes: null },
    ],
  )
  for (const type of ['regular', ['regular'], { regular: true, other: false }])
    t.deepEqual(
      gc({ policy: [{ filter: { 'unused-for': { '48h': true }, type } }] }),
      gc({ policy: [{ filter: ['unused-for=48h', 'type=regular'] }] }),
    )
  const mistake = (setting: object): string => mistakes({ builder: { gc: setting } })
  t.is(
    mistake({ policy: [{ filter: ['unused-for=long'] }] }),
    'builder.gc: "long" is not a duration; use one such as 48h',
  )
  t.regex(mistake({ defaultKeepStorage: 'much' }), /^builder.gc: "much": use a size such as 64m/)
  t.regex(mistake({ enabled: 'yes' }), /builder/)
})

test('registries are listed as dockerd takes them, and proxies stand in the file or in flags', (t) => {
  const o = parse({
    'insecure-registries': ['http://reg.test:5001', 'fd00::/8', '10.0.0.0/8'],
    proxies: { 'http-proxy': 'proxy:3128', 'no-proxy': 'localhost' },
  })
  t.deepEqual(o.insecureRegistries, ['reg.test:5001', 'fd00::/8', '10.0.0.0/8'])
  t.deepEqual(o.warnings, ['insecure registry "http://reg.test:5001" is taken as "reg.test:5001": no scheme is needed'])
  t.deepEqual(o.proxies, { http: 'proxy:3128', https: '', none: 'localhost' })
  t.is(parse({}, '--https-proxy', 'http://p:1').proxies.https, 'http://p:1')
  t.regex(
    mistakes({ proxies: { 'http-proxy': 'a:1' } }, '--http-proxy', 'b:1'),
    /http-proxy: \(from flag: b:1, from file: a:1\)/,
  )
})

test('a setting without effect is reported, one whose lack would mislead is refused', (t) => {
  t.deepEqual(parse({ 'deprecated-key-path': '/k' }, '--containerd-namespace', 'x').warnings, [
    'containerd-namespace is accepted without effect: Shoal runs containers itself, without containerd',
    'deprecated-key-path is accepted without effect: the engine has an id instead of a key',
  ])
  t.deepEqual(parse({}).warnings, [])
  t.like(parse({ features: { 'containerd-snapshotter': true } }), {
    features: { 'containerd-snapshotter': true },
    warnings: [],
  })
  t.is(parse({ 'userns-remap': 'default' }).usernsRemap, 'default')
  t.deepEqual(parse({}, '--authorization-plugin', 'x').authorizationPlugins, ['x'])
  t.regex(mistakes({ 'storage-opts': ['overlay2.size=1G'] }), /^storage-opts is not supported: /)
  t.deepEqual(parse({ 'userland-proxy-path': '/x' }).warnings.length, 1)
})

test('values that cannot work are refused', (t) => {
  for (const [content, expected] of [
    [{ bridge: 'b', bip: '10.0.0.1/8' }, /bridge and bip cannot be given together/],
    [{ iptables: false, icc: false }, /iptables=false and icc=false/],
    [{ runtimes: { runc: { path: '/x' } } }, /^runtime name 'runc' is reserved$/],
    [{ 'default-ipc-mode': 'host' }, /default IPC mode "host" is not supported/],
    [{ 'default-cgroupns-mode': 'x' }, /cgroup namespace mode "x" is invalid/],
    [{ 'exec-opts': ['native.cgroupdriver=none'] }, /exec-opt "native.cgroupdriver=none" is not supported: use native/],
    [{ 'seccomp-profile': '/nowhere' }, /seccomp-profile \/nowhere: ENOENT/],
    [{ 'max-download-attempts': 0 }, /max-download-attempts 0: use 1 to 100/],
    [{ 'default-shm-size': 'big' }, /default-shm-size "big": use a size/],
    [{ 'fixed-cidr-v6': '10.0.0.0/8' }, /fixed-cidr-v6 "10.0.0.0\/8": use ADDRESS\/BITS/],
    [{ 'fixed-cidr-v6': 'fd00::/127' }, /fixed-cidr-v6/],
    [{ 'default-gateway-v6': '10.0.0.1' }, /default-gateway-v6 "10.0.0.1" is not an IPv6 address/],
    [{ 'default-address-pools': [{ base: 'fd00::/64', size: 48 }] }, /default address pool fd00::\/64 of size 48/],
    [{ ip: 'x', 'host-gateway-ip': 'y' }, /ip "x" is not an IP address\n.*host-gateway-ip "y"/],
  ] as const)
    t.regex(mistakes(content), expected)
  const six = { ipv6: true, 'fixed-cidr-v6': 'fd00:1::/64', 'default-gateway-v6': 'fd00:1::9', ip: '::1' }
  t.is(mistakes({ ...six, 'default-address-pools': [{ base: 'fd00::/48', size: 64 }] }), '')
})

test('TCP without TLS must name its port', (t) => {
  t.regex(
    mistakes({}, '-H', 'tcp://127.0.0.1'),
    /^--host "tcp:\/\/127.0.0.1": without TLS the port must be named \(tcp:\/\/127.0.0.1:2375\)/,
  )
  t.is(mistakes({}, '-H', 'tcp://127.0.0.1:2375'), '')
})

test('a file that is no JSON object, or is not there though named, is one mistake', (t) => {
  t.regex(mistakes('{"debug": tru}'), /^the configuration file .* is not valid JSON: /)
  t.regex(mistakes('[]'), /must hold a JSON object/)
  t.throws(() => parseOptions(['--config-file', join(dir, 'none')], '1'), {
    message: /unable to read the configuration file .*none/,
  })
})

test('a file is read as editors save it', (t) => {
  const text = '{\r\n\t"debug": true\r\n}\r\n\r\n'
  const forms = [Buffer.from(`\ufeff${text}`), Buffer.from(`\ufeff${text}`, 'utf16le'), Buffer.from(text, 'utf16le')]
  for (const bytes of forms) {
    const path = file({})
    writeFileSync(path, bytes)
    t.true(parseOptions(['--config-file', path], '1.0').options.debug, bytes.toString('hex', 0, 8))
  }
})

test('a reload takes over what may change and names what needs a restart', (t) => {
  const now = parse({ labels: ['a=b'] })
  const next = parse({
    labels: ['c=d'],
    debug: true,
    'live-restore': true,
    'registry-mirrors': ['https://m'],
    'data-root': '/elsewhere',
    mtu: 1400,
    'default-shm-size': '1M',
    'max-concurrent-uploads': 9,
  })
  const plan = planReload(now, next)
  t.deepEqual([...plan.changed].sort(), [
    'debug',
    'default-shm-size',
    'labels',
    'live-restore',
    'log-level',
    'max-concurrent-uploads',
    'registry-mirrors',
  ])
  t.deepEqual([...plan.needRestart].sort(), ['data-root', 'mtu'])
  t.like(plan.options, { labels: ['c=d'], debug: true, liveRestore: true, dataRoot: now.dataRoot, mtu: 0 })
  t.like(plan.attributes, { labels: '["c=d"]', debug: 'true', 'live-restore': 'true', 'shutdown-timeout': '15' })
  t.deepEqual(planReload(now, now).changed, [])
})

test('a reload names every setting by its key in the file', (t) => {
  const now = parse({})
  const other = Object.fromEntries(Object.keys(now).map((key) => [key, 'other'])) as unknown as DaemonOptions
  const { changed, needRestart } = planReload(now, other)
  const keys = new Set([...SETTINGS, ...FILE_ONLY].map((s) => s.key))
  t.true(needRestart.includes('metrics-addr') && needRestart.includes('log-opts'))
  t.deepEqual(
    [...changed, ...needRestart].filter((name) => !keys.has(name)),
    [],
  )
})

test('fields below the top level match in any case, null is absent, and an empty string is the default', (t) => {
  const o = parse({
    'default-address-pools': [{ Base: '10.200.0.0/16', SIZE: 24 }],
    'default-ulimits': { nofile: { name: 'nofile', soft: 1024, hard: 2048 } },
    'log-opts': { 'max-size': '1m', tag: null },
    'log-level': 'WARNING',
    'data-root': '',
    builder: { GC: { DefaultReservedSpace: '1GB', policy: null, defaultMinFreeSpace: '2GB' } },
  })
  t.deepEqual(o.defaultAddressPools, [{ base: '10.200.0.0/16', size: 24 }])
  t.deepEqual(o.defaultUlimits, [{ Name: 'nofile', Soft: 1024, Hard: 2048 }])
  t.deepEqual(o.logOptions, { 'max-size': '1m' })
  t.like(o, {
    logLevel: 'warn',
    dataRoot: '/var/lib/shoal',
    buildCache: { reservedBytes: 2 ** 30, minFreeBytes: 2 ** 31 },
  })
})

test('a mistake in the file is reported with its line, or with its key and the type of its value', (t) => {
  t.regex(mistakes('{\n  "debug": true,\n}'), /is not valid JSON: line 2, column 16: remove the comma before "}"$/)
  t.regex(mistakes({ 'max-concurrent-downloads': '3' }), /max-concurrent-downloads must be integer, not "3"$/)
  t.regex(mistakes({ 'log-opts': { 'a/b': 3 } }), /log-opts.a\/b must be string, not 3$/)
  t.throws(() => parseOptions(['--config-file', '/dev/zero'], '1'), { message: /the limit is 16 MiB$/ })
  t.regex(parse({ builder: { gc: { enable: true } } }).warnings.join(), /builder.gc.enable is accepted without effect/)
})

test("the defaults protect disk and memory, and the packages' file does not repeat them", (t) => {
  const packaged = readFileSync(new URL('../../../packaging/daemon.json', import.meta.url), 'utf8')
  for (const file of ['{}', packaged])
    t.like(parse(file), { imageGcThreshold: 80, diskWarningThreshold: 85, systemReserved: 'auto', warnings: [] })
})

test('the daemon.json of 0.7.0 stays valid, and a warning names the flag that replaces each setting', (t) => {
  const { warnings } = parse({ 'volume-homes': true, 'log-retention': '30d', 'image-gc-threshold': 80 })
  t.deepEqual(
    warnings.map((warning) => warning.replace(/ is accepted without effect: .*; see/, ':')),
    ['log-retention: shoal swarm update --log-retention', 'volume-homes: shoal swarm update --volume-homes'],
  )
})

test('numbers in default-ulimits may be quoted', (t) => {
  const { defaultUlimits } = parse({
    'default-ulimits': { nofile: { Soft: '1024', Hard: '-1' }, nproc: { Soft: '9' } },
  })
  t.deepEqual(defaultUlimits, [
    { Name: 'nofile', Soft: 1024, Hard: -1 },
    { Name: 'nproc', Soft: 9, Hard: 9 },
  ])
  t.regex(mistakes({ 'default-ulimits': { nofile: { Soft: 'many' } } }), /default-ulimits.nofile.Soft .*, not "many"$/)
})
