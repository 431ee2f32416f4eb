import type { FileReport } from './report.js'
import { recordedTime, testName } from './times.js'

type FileState = Pick<FileReport, 'file' | 'isStarted' | 'isFinished'>

/** Returns the progress of a run of `files`: the finished share of their recorded CPU time, and the files that are running. */
export function progressText(files: readonly string[], reports: readonly FileState[]): string {
  const cpuS = (some: readonly string[]): number => some.reduce((sum, file) => sum + recordedTime(file).cpuS, 0)
  const finishedFiles = new Set(reports.filter((report) => report.isFinished).map((report) => report.file))
  const finished = files.filter((file) => finishedFiles.has(file))
  const running = reports.filter((report) => report.isStarted && !report.isFinished).map(({ file }) => testName(file))
  const percent = Math.floor(100 * (cpuS(finished) / (cpuS(files) || 1)))
  return `${percent}%, ${finished.length} of ${files.length} files${running.length > 0 ? `; running ${running.join(', ')}` : ''}`
}
