// Saves SQLite work that a simulation repeats millions of times and does not need.

struct sqlite3;
struct sqlite3_vfs;

int sqlite3_config(int option, ...);
int sqlite3_db_config(struct sqlite3 *connection, int option, ...);
int sqlite3_auto_extension(void (*on_open)(void));
struct sqlite3_vfs *sqlite3_vfs_find(const char *name);
int sqlite3_vfs_register(struct sqlite3_vfs *vfs, int is_default);

enum { SQLITE_CONFIG_MEMSTATUS = 9, SQLITE_DBCONFIG_ENABLE_QPSG = 1007 };

// Otherwise SQLite compiles a statement again whenever a bound value might affect its plan.
static int fix_plans(struct sqlite3 *connection, char **error, const void *api) {
    (void)error;
    (void)api;
    return sqlite3_db_config(connection, SQLITE_DBCONFIG_ENABLE_QPSG, 1, (int *)0);
}

__attribute__((constructor)) static void tune(void) {
    // The statistics take a lock for each allocation.
    sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0);
    sqlite3_auto_extension((void (*)(void))fix_plans);
    // No other process opens the files, so a read needs no file lock.
    sqlite3_vfs_register(sqlite3_vfs_find("unix-excl"), 1);
}
