// warm-up.js DAEMON: takes a daemon through what most system tests do, and stops it. Its V8 code cache then covers that
// code (scripts/staged.mjs).
import { lab, ok, running, swarm, until, webImage } from '../integration/support.js'

const l = await lab('warmup', '10.231.77.0/24', 1, 1, [], process.argv[2])
try {
  const manager = l.host('m1')
  await swarm(l)
  const image = await webImage(l, manager)
  await ok(manager, 'network', 'create', '-d', 'overlay', 'net')
  const options = ['--network', 'net', '-p', '8080:80', '--mount', 'src=data,dst=/data', '--stop-grace-period', '0s']
  await ok(manager, 'service', 'create', '-d', '--name', 'web', '--replicas', '2', ...options, image)
  await running(manager, 'web', 2, 120)
  await ok(manager, 'run', '--rm', '--entrypoint', 'true', image)
  await ok(manager, 'service', 'logs', 'web')
  await ok(manager, 'service', 'rm', 'web')
  await until('the tasks are removed', 60, async () => (await ok(manager, 'ps', '-q')) === '')
  await l.stopDaemon(manager)
} finally {
  await l.down()
}
