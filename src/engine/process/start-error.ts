import { internal, invalid, ShoalError } from '../../common/index.js'

/** Exit codes of `docker run` (and of shells), here for a program that cannot be executed. */
export const EXIT_CANNOT_INVOKE = 126
/** For a program that was not found. */
export const EXIT_NOT_FOUND = 127
/** For any other reason. */
export const EXIT_START_FAILED = 128

const PREFIX =
  'failed to create task for container: failed to create shim task: OCI runtime create failed: unable to start container process: '

/**
 * The error when the process could not be run. The docker command tells 126 from 127 by the words "permission denied",
 * "executable file not found" and "no such file or directory" in it.
 */
export function startError(caught: unknown, program: string): ShoalError {
  const error = ShoalError.from(caught)
  if (error.code !== 'nativeFailure') return error
  const { exitCode, text } = execFailure(error, program)
  const message = `${PREFIX}${text}: unknown`
  const fields = { ...error.fields, exitCode }
  return exitCode === EXIT_START_FAILED
    ? internal('startFailed', message, fields, { cause: caught })
    : invalid('execFailed', message, fields, { cause: caught })
}

/** The same error for an exec. */
export function execError(caught: unknown, program: string): ShoalError {
  const error = ShoalError.from(caught)
  if (error.code !== 'nativeFailure') return error
  const { exitCode, text } = execFailure(error, program)
  const message = `OCI runtime exec failed: exec failed: unable to start container process: ${text}: unknown`
  return invalid('execFailed', message, { ...error.fields, exitCode }, { cause: caught })
}

/** The same error for a build's command. */
export function buildCommandError(caught: unknown, program: string): ShoalError {
  const error = ShoalError.from(caught)
  if (error.code !== 'nativeFailure') return error
  const { exitCode, text } = execFailure(error, program)
  const message = `unable to start container process: ${text}: unknown`
  return invalid('execFailed', message, { ...error.fields, exitCode }, { cause: caught })
}

/**
 * Returns a program's name for a message. A whole command line in its place, as in `["redis-server --requirepass x"]`, may have
 * a password, so it ends at the first space or "=".
 */
const programName = (command: string): string => command.replace(/(?<=\S)([\s=]).*/s, '$1...')

function execFailure(error: ShoalError, command: string): { readonly exitCode: number; readonly text: string } {
  const { stage, errno, path, syscall, detail } = error.fields as Record<string, string>
  const program = programName(command)
  if (stage === 'exec') {
    if (errno === 'ENOENT')
      return {
        exitCode: EXIT_NOT_FOUND,
        text: program.includes('/')
          ? `exec: "${program}": stat ${program}: no such file or directory`
          : `exec: "${program}": executable file not found in $PATH`,
      }
    if (errno === 'EISDIR' || (errno === 'EACCES' && detail?.endsWith('is a directory')))
      return { exitCode: EXIT_CANNOT_INVOKE, text: `exec: "${program}": is a directory: permission denied` }
    if (errno === 'EACCES') return { exitCode: EXIT_CANNOT_INVOKE, text: `exec: "${program}": permission denied` }
    if (errno === 'ENOTDIR')
      return { exitCode: EXIT_CANNOT_INVOKE, text: `exec: "${program}": stat ${program}: not a directory` }
    if (errno === 'ENOEXEC') return { exitCode: EXIT_CANNOT_INVOKE, text: `exec ${program}: exec format error` }
  }
  // The runtime's own text quotes the command, or a part of it.
  if (program !== command && (stage === 'exec' || detail?.includes(command)))
    return { exitCode: EXIT_START_FAILED, text: `exec: "${program}": ${errno || 'cannot be executed'}` }
  const what = detail || [syscall, path, errno].filter(Boolean).join(' ')
  return { exitCode: EXIT_START_FAILED, text: stage ? `${stage}: ${what}` : what }
}
