// One case for each bug that the comparison with docker has found. No docker is needed.
import { readFileSync } from 'node:fs'
import test from 'ava'
import { differences } from './compare.js'
import { DELIBERATE, isDeliberate } from './deliberate.js'
import { type Outcome, Recorder } from './recorder.js'

const manual = readFileSync('docs/reference/docker-differences.md', 'utf8')
const recorder = new Recorder()
test.before(() => recorder.start())
test.after.always(() => recorder.close())

/** The last request's body. In a command line, `~` is a space inside an argument. */
async function bodyOf(...lines: string[]): Promise<object> {
  for (const line of lines) {
    const { writes, error } = await recorder.shoal(line.split(' ').map((word) => word.replaceAll('~', ' ')))
    if (error) throw new Error(error)
    recorder.service = writes[0]!.body!
  }
  return recorder.service
}

/** The values of all fields of that name, with the working directory as PWD. */
function valuesOf(body: object, field: string): unknown[] {
  const found: unknown[] = []
  JSON.parse(JSON.stringify(body).replaceAll(process.cwd(), 'PWD'), (key, value) => {
    if (key === field) found.push(value)
    return value
  })
  return found.flat()
}

const create = (flags: string): string => `container create ${flags} registry.test/app`
const COMMANDS: readonly (readonly [line: string, field: string, values: unknown[]])[] = [
  [create('-a stderr'), 'AttachStdout', [false]],
  [create('-i -a stderr'), 'AttachStdin', [true]],
  [create('--health-cmd='), 'Test', []],
  [create('-v .:/a -v ./b:/b:ro -v c:/c'), 'Binds', ['PWD:/a', 'PWD/b:/b:ro', 'c:/c']],
  [create('--mount type=bind,src=./a,dst=/a'), 'Source', ['PWD/a']],
  [create('--mount type=Volume,dst=/a'), 'Type', ['volume']],
  [create('--mount dst=/a,ro=False'), 'ReadOnly', [false]],
  [create('--mount dst=/a,volume-nocopy=0'), 'NoCopy', [false]],
  [create('--add-host a=[fd00::1]'), 'ExtraHosts', ['a:fd00::1']],
  [create('--network n --link db:a'), 'n', [{ Links: ['db:a'] }]],
  [
    create('--network name=n,link-local-ip=169.254.0.1,link-local-ip=169.254.0.2'),
    'LinkLocalIPs',
    ['169.254.0.1', '169.254.0.2'],
  ],
  [create('--network name=n,ip=10.0.0.2 --ip6 fd00::2'), 'IPv4Address', ['10.0.0.2']],
  [create('-p published=82,target=80,protocol=udp'), 'PortBindings', [{ '80/udp': [{ HostIp: '', HostPort: '82' }] }]],
  [create('--blkio-weight-device /dev/a:100'), 'BlkioWeightDevice', [{ Path: '/dev/a', Weight: 100 }]],
  [create('--ulimit nofile=1 --ulimit nofile=2'), 'Soft', [2]],
  ['container update --cpu-rt-period 9 --cpu-rt-runtime 5 c', 'CpuRealtimeRuntime', [5]],
  [
    'network create --subnet 10.1.0.0/24,fd00::/64 --gateway fd00::1 --aux-address a=fd00::2 n',
    'Config',
    [
      { Subnet: '10.1.0.0/24', AuxiliaryAddresses: {} },
      { Subnet: 'fd00::/64', Gateway: 'fd00::1', AuxiliaryAddresses: { a: 'fd00::2' } },
    ],
  ],
  ['network connect --alias a,b n c', 'Aliases', ['a', 'b']],
  ['network connect --driver-opt "a=b,c" n c', 'DriverOpts', [{ a: 'b,c' }]],
  ['volume create --name v', 'Name', ['v']],
  ['swarm init --default-addr-pool 10.1.0.0/16,10.2.0.0/16', 'DefaultAddrPool', ['10.1.0.0/16', '10.2.0.0/16']],
  ['swarm update --task-history-limit -1', 'TaskHistoryRetentionLimit', [-1]],
  ['swarm update --external-ca protocol=cfssl,url=https://ca.test,"a=b,c"', 'Options', [{ a: 'b,c' }]],
]
for (const [line, field, values] of COMMANDS)
  test.serial(`${line} sets ${field}`, async (t) => t.deepEqual(valuesOf(await bodyOf(line), field), values))

const UPDATES: readonly (readonly [created: string, updated: string, field: string, values: unknown[]])[] = [
  ['-p 81:80', '--publish-add 82:80', 'PublishedPort', [81, 82]],
  ['-p 81:80', '--publish-add 81:80', 'PublishedPort', [81]],
  ['-p 81:80', '--publish-rm 80 --publish-add 82:80', 'PublishedPort', [82]],
  ['-p 81:80 -p 82:80', '--publish-rm published=81,target=80', 'PublishedPort', [82]],
  ['--cap-drop ALL', '--cap-drop KILL', 'CapabilityDrop', ['ALL', 'KILL']],
  ['--cap-add CAP_KILL --cap-add CHOWN', '--cap-drop kill', 'CapabilityAdd', ['CHOWN']],
  ['--cap-add KILL', '--cap-add RESET --cap-add CHOWN', 'CapabilityAdd', ['CHOWN']],
  ['-l a=1', '--label-rm a --label-add a=2', 'a', ['2']],
  ['--sysctl a=1', '--sysctl-rm a=1', 'a', []],
  ['--host a:fd00::1', '--host-rm a=[fd00::1]', 'Hosts', []],
  ['--placement-pref spread=a', '--placement-pref-rm spread=a', 'Preferences', []],
  ['--generic-resource a=1', '--generic-resource-rm a', 'Kind', []],
  ['--generic-resource a=1', '--generic-resource-add a=2', 'Value', [2]],
  ['--log-driver local', '--log-opt a=1', 'LogDriver', [{ Name: 'local', Options: { a: '1' } }]],
  ['--health-cmd true', '--health-cmd=', 'Test', []],
  ['--mode replicated-job', '--max-concurrent 3', 'MaxConcurrent', [3]],
  ['-q', '--args --a="b~c"~d\\~e~it\'s', 'Args', ['--a=b c', 'd e', "it's"]],
  ['-q', '--image registry.test/arm', 'Architecture', ['arm64']],
]
for (const [created, updated, field, values] of UPDATES)
  test.serial(`service update ${updated} after ${created} sets ${field}`, async (t) => {
    const body = await bodyOf(`service create -d ${created} registry.test/app`, `service update -d ${updated} web`)
    t.deepEqual(valuesOf(body, field), values)
  })

test.serial('systempaths=unconfined is sent as empty lists of paths', async (t) => {
  t.like(await bodyOf(create('--security-opt systempaths=unconfined')), {
    HostConfig: { SecurityOpt: [], MaskedPaths: [], ReadonlyPaths: [] },
  })
})

test('the comparison ignores order and zero values, but reports a lost port', (t) => {
  const sent = (...Ports: object[]): Outcome => ({
    error: null,
    writes: [{ route: 'POST /', query: {}, body: { Ports } }],
  })
  const [a, b] = [{ PublishedPort: 81 }, { PublishedPort: 82 }]
  t.deepEqual(differences(sent(a, b), sent({ ...b, Name: '' }, a)), [])
  t.deepEqual(
    differences(sent(a, b), sent(b)).map((d) => isDeliberate(d, 'service update --publish-add=82:80 web')),
    [false],
  )
})

test('the manual lists the deliberate differences', (t) => {
  const rows = manual
    .split('## Flags')[1]!
    .split('\n## ')[0]!
    .match(/^\| .*/gm)!
    .slice(1)
  t.deepEqual(
    rows,
    DELIBERATE.map(({ docker, shoal }) => `| ${docker} | ${shoal} |`),
  )
})
