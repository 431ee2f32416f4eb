/** The files that the Finder and Windows put beside a user's own. WSL shows the colon of a stream's name as U+F03A. */
const DESKTOP_FILE =
  /^(\.DS_Store|\._.*|\.localized|Icon\r|(eh)?thumbs\.db|desktop\.ini|.*[:\uf03a]Zone\.Identifier)$/is

/** Whether the last component of a path is the name of such a file. A deploy does not compare them. */
export const isDesktopFile = (path: string): boolean => DESKTOP_FILE.test(path.slice(path.lastIndexOf('/') + 1))

/** Whether a path is one of those files that has only the Finder's view settings. The others can be a user's data. */
export const isFinderSettings = (path: string): boolean => /(^|\/)\.(DS_Store|localized)$/i.test(path)
