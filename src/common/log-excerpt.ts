// Finds the error in the log of a program that has failed. Pure.

/** How many of its last lines show a log's end. */
const TAIL_LINES = 5
/** How many of them are shown after an error that is further up. The cause may be there, without the words of an error. */
const END_LINES = 3
/** The maximum number of lines that are shown from the error on. */
const ERROR_LINES_MAX = 8
/** Error messages belong to one failure if they are at most this many lines apart. */
const GAP_LINES_MAX = 6
/** What stands for lines that are left out. */
const OMISSION = '...'

/** How many lines at the end of a log are searched for the error. */
export const SEARCHED_LINES = 300

// biome-ignore lint/suspicious/noControlCharactersInRegex: it matches escape sequences
const COLOR_CODE = /\x1b\[[\d;:]*[mK]/g
const ERROR_MESSAGE =
  /(?:\b|[a-z])(?:Error|Exception)\b|\b(?:error|err|fatal|panic|emerg|crit(?:ical)?|exception|failed|cannot|refused|denied)\b/i

/** The frames of a stack trace that follows its message. */
const FRAMES = [
  /^\s+at \S/, // Node.js, Java, .NET
  /^\s+\.\.\. \d+ (?:more|common frames|levels|lines)/,
  /^\s+from \S+:\d+/, // Ruby
  /^\s*\S+:\d+:in [`'][^']*'$/,
  /^#\d+ \S/, // PHP
  /^goroutine \d+ .*:$/, // Go
]
const GO_LOCATION = /^\s+\S+\.(?:go|s):\d+(?: |$)/
const PYTHON_LOCATION = /^\s+File ".*", line \d+/
const PYTHON_HEADING = /^(?:Traceback \(most recent|During handling of the above|The above exception was)/

/** What differs between two runs with the same error: times, process IDs, ports, addresses and durations. */
const VOLATILE = /\d+(?:[-:./T]\d+)+|\[\d+\]|\b(?:0x)?[\da-f]{8,}\b|\d{3,}|\d+ ?m?s\b/g

/** Removes the escape sequences that set colors. */
export const withoutColors = (text: string): string => text.replace(COLOR_CODE, '')

/** A line that is neither empty nor part of a stack trace. */
interface Message {
  /** Its position in the log. */
  readonly index: number
  readonly text: string
  isError: boolean
}

function messagesOf(log: readonly string[]): Message[] {
  const lines = log.map((line) => withoutColors(line).trimEnd())
  const messages: Message[] = []
  let isInPythonTrace = false
  for (const [index, text] of lines.entries()) {
    if (text === '' || PYTHON_HEADING.test(text)) continue
    const followsPythonTrace: boolean = isInPythonTrace
    isInPythonTrace = PYTHON_LOCATION.test(text) || (followsPythonTrace && /^\s/.test(text))
    if (isInPythonTrace) continue
    const isFrame =
      FRAMES.some((frame) => frame.test(text)) || lines.slice(index, index + 2).some((line) => GO_LOCATION.test(line))
    if (!isFrame) messages.push({ index, text, isError: followsPythonTrace || ERROR_MESSAGE.test(text) })
    else if (messages.length > 0) messages.at(-1)!.isError = true
  }
  return messages
}

/** Returns the error messages of the last failure. Errors long before it are those that the program has survived. */
function lastErrors(messages: readonly Message[]): Message[] {
  const positions = messages.flatMap(({ isError }, i) => (isError ? i : []))
  const start = positions.findLastIndex((position, i) => i === 0 || position - positions[i - 1]! > GAP_LINES_MAX)
  return positions.slice(start).map((position) => messages[position]!)
}

/** Returns the first and the last error of the failure with the lines after them, and the log's end. */
function selected(messages: readonly Message[]): Message[] {
  const errors = lastErrors(messages)
  if (errors.length === 0) return messages.slice(-TAIL_LINES)
  const [first, last] = [messages.indexOf(errors[0]!), messages.indexOf(errors.at(-1)!)]
  const start = Math.min(first, Math.max(0, messages.length - TAIL_LINES))
  return messages.filter(
    (_, i) =>
      (i >= start && i < first + ERROR_LINES_MAX) || i === last || i === last + 1 || i >= messages.length - END_LINES,
  )
}

/** Returns the lines of a log that show why its program has failed, without stack frames and colors. */
export function logExcerpt(log: readonly string[]): string[] {
  const messages = messagesOf(log)
  if (messages.length === 0)
    return log
      .map(withoutColors)
      .filter((line) => line.trim() !== '')
      .slice(-TAIL_LINES)
  return selected(messages).flatMap((message, i, all) =>
    i > 0 && messages[messages.indexOf(message) - 1] !== all[i - 1] ? [OMISSION, message.text] : message.text,
  )
}

/** Returns the positions in a log of the lines of its excerpt. */
export const excerptIndexes = (log: readonly string[]): number[] => selected(messagesOf(log)).map(({ index }) => index)

/** Returns the first of the failures with each error message, in their order. */
export function withDistinctErrors<T>(failures: readonly T[], logOf: (failure: T) => readonly string[]): T[] {
  const keys = failures.map((failure) => {
    const messages = messagesOf(logOf(failure))
    const errors = lastErrors(messages)
    return (errors.length > 0 ? errors : messages.slice(-1)).map(({ text }) => text.replace(VOLATILE, '')).join('\n')
  })
  return failures.filter((_, i) => keys.indexOf(keys[i]!) === i)
}
