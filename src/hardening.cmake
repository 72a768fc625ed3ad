# The options of the OpenSSF Compiler Options Hardening Guide for C and C++. An option that the toolchain does not support
# is omitted. deploy/check-hardening.sh checks the result.
include(CheckCompilerFlag)

foreach(option
    -Wformat=2 -Werror=format-security -Wimplicit-fallthrough -Wtrampolines -Wbidi-chars=any
    -fstack-protector-strong -fstack-clash-protection -fstrict-flex-arrays=3
    -fcf-protection=full -mbranch-protection=standard
    -fno-delete-null-pointer-checks -fno-strict-overflow -fno-strict-aliasing
    -ftrivial-auto-var-init=zero -fzero-init-padding-bits=all)
  string(MAKE_C_IDENTIFIER "SUPPORTS${option}" supported)
  check_compiler_flag(CXX "-Wformat ${option}" ${supported})
  if(${supported})
    target_compile_options(oncegate_options INTERFACE ${option})
  endif()
endforeach()

# Some distributions define a lower level of _FORTIFY_SOURCE by default.
target_compile_options(oncegate_options INTERFACE -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=3 -D_GLIBCXX_ASSERTIONS -fPIE)
target_link_options(oncegate_options INTERFACE -pie
    LINKER:-z,nodlopen,-z,noexecstack,-z,relro,-z,now,--as-needed,--no-copy-dt-needed-entries)
