// What the tests of volume backups share.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { SHOAL } from '../../src/lab/index.js'
import { run } from '../support/run.js'
import { call, type Lab, type LabHost, type Result, until } from './support.js'

export const shoal = (host: LabHost, args: readonly string[], input = ''): Promise<Result> =>
  run(SHOAL, args, { env: { ...process.env, DOCKER_HOST: `unix://${host.socket}` }, timeout: 600_000, input })

/** The output of a command that has to succeed. */
export async function succeeds(host: LabHost, args: readonly string[], input = ''): Promise<string> {
  const r = await shoal(host, args, input)
  assert.equal(r.status, 0, `shoal ${args.join(' ')}: ${r.stdout}${r.stderr}`)
  return r.stdout.trim()
}

/** Returns the key that `backup target add` has saved. */
export function savedKey({ status, stderr }: Result): string {
  assert.equal(status, 0, stderr)
  return readFileSync(/Its key is in (.*?\.key)\./.exec(stderr)![1]!, 'utf8').trim()
}

/** Checks that a command fails with one line that matches, and returns it. */
export async function fails(host: LabHost, args: readonly string[], message: RegExp, input = ''): Promise<string> {
  const r = await shoal(host, args, input)
  assert.equal(r.status, 1, `shoal ${args.join(' ')}: ${r.stdout}${r.stderr}`)
  assert.match(r.stderr, message)
  // A slow machine adds this notice.
  const error = r.stderr.replace(/^Waiting for restic .*\n/, '').trim()
  assert.equal(error.split('\n').length, 1, r.stderr)
  return error
}

/** The output of a shell command in a service's first task, once that runs. */
export const inTask = (host: LabHost, service: string, script: string): Promise<string> =>
  until(`${service} answers`, 180, async () => ({
    output: await succeeds(host, ['exec', `${service}.1`, 'sh', '-c', script]),
  })).then(({ output }) => output)

/** The cluster's problems with backups and restores, as "KIND: CAUSE". */
export async function backupProblems(host: LabHost): Promise<string[]> {
  const { Problems } = await call<{ Problems: { Kind: string; Cause: string }[] }>(host.socket, 'GET', '/shoal/status')
  return Problems.filter((p) => /^(backup|restore)_/.test(p.Kind)).map((p) => `${p.Kind}: ${p.Cause}`)
}

export const daemonLogs = (l: Lab): string =>
  l.plan.hosts.map((h) => `== ${h.name}\n${readFileSync(h.log, 'utf8')}`).join('')

/** Runs restic on a repository of a directory target, with the password as the manual derives it. */
export const resticAlone = (
  target: string,
  key: string,
  repository: string,
  args: string,
  timeoutMs?: number,
): Promise<Result> =>
  run(
    'sh',
    [
      '-ec',
      `export RESTIC_PASSWORD="$(printf %s "${repository}:$(cat)" | sha256sum | cut -c 1-64)"; exec restic --no-cache --repo ${target}/${repository} ${args}`,
    ],
    {
      input: `${key}\n`,
      timeout: timeoutMs,
    },
  )
