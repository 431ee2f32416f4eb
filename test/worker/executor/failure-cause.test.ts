import test from 'ava'
import { oomMessage, unhealthyMessage } from '../../../src/worker/executor/failure-cause.js'

const after = (exitCode: number, output: string): string =>
  unhealthyMessage({ status: 'unhealthy', failingStreak: 3, log: [{ startMs: 0, endMs: 1, exitCode, output }] })

test("an unhealthy task's error begins with Docker's text and has the check's output as one bounded line", (t) => {
  const docker = 'dockerexec: unhealthy container'
  t.is(unhealthyMessage(null), docker)
  t.is(after(7, 'refused\n  \x1b[2Jretry\n'), `${docker}: health check exited with 7: refused \\x1b[2Jretry`)
  t.is(after(1, '\n'), `${docker}: health check exited with 1 and printed nothing`)
  t.is(after(-1, 'Health check exceeded timeout (2s)'), `${docker}: Health check exceeded timeout (2s)`)
  t.regex(after(1, '\0'.repeat(4096)), /^.{300,400}…$/)
})

test('an OOM kill names the memory limit, or the node if the task has not reached one', (t) => {
  const killed = { oomKilled: true, exitCode: 137 }
  t.is(oomMessage(killed, 12 * 2 ** 20), 'killed by its memory limit of 12 MiB (OOMKilled)')
  t.is(oomMessage(killed, 0), 'killed because the node was out of memory (OOMKilled)')
  t.is(oomMessage({ ...killed, oomBelowLimit: true }, 2 ** 30), 'killed because the node was out of memory (OOMKilled)')
  t.regex(oomMessage({ ...killed, exitCode: 1 }, 1.5 * 2 ** 30), /^one of its processes was killed .* 1\.5 GiB/)
  t.is(oomMessage({ ...killed, oomKilled: false }, 2 ** 30), '')
})
