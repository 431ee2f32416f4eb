// Options as buildx sends them.
import test from 'ava'
import { frontendOptions } from '../../../src/build/frontend/index.js'

const HOST = { os: 'linux', architecture: 'amd64' }

test("a client's options are read by their names", (t) => {
  const options = frontendOptions(
    {
      ...{ filename: 'Dockerfile', target: 't', platform: 'linux/arm/v7', 'no-cache': 'a,b', contextkey: 'context' },
      ...{ 'build-arg:A': '1=2', 'label:l': 'x', 'context:c': 'local:d', context: 'https://h/r.git' },
      ...{ 'add-hosts': 'A=10.0.0.1,b=::1', 'shm-size': '8388608', ulimit: 'nofile=1:2,nproc=-1', unknown: 'x' },
      ...{ 'cgroup-parent': '/c', 'force-network-mode': 'host' },
    },
    HOST,
  )
  t.deepEqual(options, {
    ...{ target: 't', platform: { os: 'linux', architecture: 'arm', variant: 'v7' }, buildPlatform: HOST },
    ...{ buildArgs: { A: '1=2' }, labels: { l: 'x' }, noCache: ['a', 'b'], contexts: { c: 'local:d' } },
    context: 'https://h/r.git',
    extraHosts: [
      { host: 'a', ip: '10.0.0.1' },
      { host: 'b', ip: '::1' },
    ],
    shmSizeBytes: 8_388_608,
    ulimits: [
      { name: 'nofile', soft: 1, hard: 2 },
      { name: 'nproc', soft: -1, hard: -1 },
    ],
    ...{ cgroupParent: '/c', network: 'host' },
  })
})

test('without options a build is for this host, with its cache and the directory of the client', (t) => {
  t.like(frontendOptions({}, HOST), { target: '', platform: HOST, noCache: false, context: '', network: 'default' })
  t.is(frontendOptions({ 'no-cache': '' }, HOST).noCache, true)
})

test('an option that cannot be right is refused with its value', (t) => {
  const why = (attributes: Record<string, string>): string => t.throws(() => frontendOptions(attributes, HOST)).message
  t.is(
    why({ ulimit: 'nofile=2:1' }),
    'invalid ulimit "nofile=2:1": the soft limit must be less than or equal to the hard limit',
  )
  t.is(why({ ulimit: 'x' }), 'invalid ulimit "x": use NAME=SOFT[:HARD]')
  t.is(why({ 'add-hosts': 'a' }), 'invalid add-hosts "a": use NAME=ADDRESS')
  t.is(why({ 'shm-size': '1m' }), 'invalid shm-size "1m": use a number of bytes')
  t.is(why({ 'force-network-mode': 'bridge' }), 'invalid force-network-mode "bridge": use default, none or host')
  t.regex(why({ platform: 'linux/amd64,linux/arm64' }), /one plan is for one platform/)
  t.regex(why({ platform: 'nonsense' }), /^invalid platform "nonsense": /)
})
