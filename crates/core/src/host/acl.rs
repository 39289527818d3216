//! POSIX access control lists (acl(5)), which Linux stores in an extended attribute.

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::{XattrFlags, fgetxattr, fremovexattr, fsetxattr, lgetxattr};
use rustix::io::Errno;

const ATTRIBUTE: &str = "system.posix_acl_access";

/// Returns the ACL of a file, or `None` if the mode alone controls access.
pub(super) fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    /// The limit of Linux for the value of an attribute.
    const MAX_BYTES: usize = 64 << 10;
    // Most files have no ACL, and an empty buffer is enough to find that out.
    let mut acl = match lgetxattr(path, ATTRIBUTE, &mut [0_u8; 0][..]) {
        Ok(_) => vec![0_u8; MAX_BYTES],
        Err(Errno::NODATA | Errno::NOTSUP | Errno::NOSYS) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let length = lgetxattr(path, ATTRIBUTE, &mut acl[..])?;
    acl.truncate(length);
    Ok(Some(acl))
}

/// Sets the ACL of a new file. `None` removes an ACL that the file inherited from its directory.
pub(super) fn write(file: &File, acl: Option<&[u8]>) -> io::Result<()> {
    match acl {
        Some(acl) => fsetxattr(file, ATTRIBUTE, acl, XattrFlags::empty())?,
        None if fgetxattr(file, ATTRIBUTE, &mut [0_u8; 0][..]).is_ok() => {
            fremovexattr(file, ATTRIBUTE)?;
        }
        None => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

    use super::*;
    use crate::durable;

    /// Returns the ACL `user::rw-,user:4242:r--,group::---,mask::r--,other::---`.
    fn one_more_reader() -> Vec<u8> {
        let entries: [(u16, u16, i32); 5] =
            [(1, 6, -1), (2, 4, 4242), (4, 0, -1), (16, 4, -1), (32, 0, -1)];
        let mut acl = 2_u32.to_le_bytes().to_vec();
        for (tag, permissions, id) in entries {
            acl.extend(tag.to_le_bytes());
            acl.extend(permissions.to_le_bytes());
            acl.extend(id.to_le_bytes());
        }
        acl
    }

    #[test]
    fn a_replaced_file_keeps_its_acl() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        write(&File::create(&path).unwrap(), Some(&one_more_reader())).unwrap();
        durable::replace(&path, b"new").unwrap();
        assert_eq!(read(&path).unwrap(), Some(one_more_reader()));
    }

    #[test]
    fn a_replaced_file_does_not_inherit_the_default_acl_of_its_directory() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        File::create(&path).unwrap().set_permissions(fs::Permissions::from_mode(0o640)).unwrap();
        let (name, acl) = ("system.posix_acl_default", one_more_reader());
        rustix::fs::setxattr(directory.path(), name, &acl, XattrFlags::empty()).unwrap();
        durable::replace(&path, b"new").unwrap();
        assert_eq!(read(&path).unwrap(), None);
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o640);
    }
}
