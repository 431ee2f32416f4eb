import { ShoalError } from '../../../common/index.js'
import type { BuildCommandExit } from '../../../engine/index.js'
import { type LayerDraft, treePaths } from '../../../runtime/index.js'
import type { RunMount, RunStep } from '../../graph.js'
import { outOfMemoryText } from '../../out-of-memory.js'
import { contentDigest } from '../content-hash.js'
import type { SolverDeps, StepRun } from '../deps.js'
import { emulationHint } from '../platforms.js'
import { digestOfJson } from '../tree.js'
import type { Inputs } from './copy.js'
import { openMounts } from './mounts.js'

/**
 * What defines a command: its text, environment and mounts. The trees that it reads, secrets, proxies and the content
 * of cache mounts are not included.
 */
export function runDefinition(step: RunStep): unknown {
  const { args, env, workingDir, user, network, extraHosts, shmSizeBytes, ulimits, platform, hostname } = step
  const mounts = step.mounts.map((m: RunMount) => ('from' in m ? { ...m, from: 0, source: '' } : m))
  // JSON leaves out undefined values, so that keys of older releases stay valid when a field is added.
  return [
    'run',
    { args, env, workingDir, user, mounts, network, extraHosts, shmSizeBytes, ulimits, platform, hostname },
  ]
}

/** The key of a command: its definition, its base and the content that it reads. */
export async function runKey(parts: SolverDeps, step: RunStep, inputs: Inputs): Promise<string> {
  const read = await Promise.all(
    step.mounts.map((m) =>
      m.type === 'bind' || (m.type === 'cache' && m.from !== null)
        ? contentDigest(parts, inputs(m.from), { path: m.source, hasWildcards: false, exclude: [] })
        : null,
    ),
  )
  return digestOfJson([inputs(step.base).id, runDefinition(step), read])
}

/** Quotes a text as Go's %q does. */
const quoted = (text: string): string => JSON.stringify(text)

/**
 * Runs a command. The draft gets the changes.
 *
 * @throws internal `commandFailed` with a field `exitCode`
 */
export async function run(
  o: StepRun,
  step: RunStep,
  inputs: Inputs,
  draft: LayerDraft,
  newCaches: Set<string> | null,
): Promise<void> {
  const { parts, signal, onOutput } = o
  const { scope } = parts
  const base = treePaths(parts.store, inputs(step.base).layers)
  const mounts = await openMounts(o, { mounts: step.mounts, inputs, base, newCaches })
  const failed = (why: string, exitCode: number, cause?: unknown): Error =>
    new ShoalError(
      'internal',
      'commandFailed',
      `process ${quoted(step.args.join(' '))} did not complete successfully: ${why}`,
      { exitCode },
      { cause },
    )
  let exit: BuildCommandExit
  try {
    const command = {
      rootfs: {
        lower: [...mounts.points, ...base, await parts.store.layers.lowestLayer()],
        upper: draft.path,
        work: draft.work,
        // The layer is flushed with the first image that has it.
        isVolatile: true,
      },
      args: step.args,
      env: [...step.proxyEnv, ...mounts.env, ...step.env],
      workingDir: step.workingDir,
      user: step.user,
      mounts: mounts.oci,
      network: step.network,
      extraHosts: step.extraHosts.map(({ host, ip }) => `${host}:${ip}`),
      shmBytes: step.shmSizeBytes,
      ulimits: [...step.ulimits, ...(scope ? [{ name: 'fsize', soft: scope.diskBytes, hard: scope.diskBytes }] : [])],
      ...(scope && { limits: scope }),
      cgroupParent: step.cgroupParent,
      ...(step.hostname ? { hostname: step.hostname } : {}),
    }
    exit = await parts.engine.runBuildCommand(command, { signal, onOutput })
  } catch (caught) {
    signal.throwIfAborted()
    const { code, message } = ShoalError.from(caught)
    if (code === 'unknownUser' || code === 'unknownGroup') throw failed(message, 1, caught)
    if (code !== 'execFailed') throw caught
    onOutput('stderr', Buffer.from(`${message}\n${await emulationHint(step.platform)}`))
    throw failed('exit code: 1', 1, caught)
  } finally {
    await mounts.close()
  }
  const { exitCode, exhausted } = exit
  const killed = exhausted && outOfMemoryText(exhausted, scope)
  if (exitCode !== 0) throw failed(`exit code: ${exitCode}${killed ? `: ${killed}` : ''}`, exitCode)
  if (killed) onOutput('stderr', Buffer.from(`WARNING: ${killed}\n`))
}
