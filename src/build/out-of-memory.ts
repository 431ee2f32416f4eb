import { binarySize } from '../common/size.js'
import type { BuildCommandExit, BuildLimits } from '../engine/index.js'

/** Says why the OOM killer has killed a process of a build's command, and what to do about it. */
export function outOfMemoryText(
  exhausted: NonNullable<BuildCommandExit['exhausted']>,
  limits?: Pick<BuildLimits, 'memoryBytes' | 'sharedMemoryBytes'>,
): string {
  const remedy = 'run fewer jobs at once, or build on another host'
  if (!limits || exhausted === 'host')
    return `a process was killed because the host was out of memory, and builds are killed before tasks (OOMKilled): ${remedy}`
  if (exhausted === 'own')
    return `a process was killed by the build's memory limit of ${binarySize(limits.memoryBytes)} (OOMKilled): ${remedy}`
  return `a process was killed by the memory limit of ${binarySize(limits.sharedMemoryBytes)} that all deployers' builds on this manager share (OOMKilled): build again when the others have ended, ${remedy}`
}
