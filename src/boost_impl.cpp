// Compiles Asio's non-template code, as BOOST_ASIO_SEPARATE_COMPILATION requires.
#include <boost/asio/impl/src.hpp>
